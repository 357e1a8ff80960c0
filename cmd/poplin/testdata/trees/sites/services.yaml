apiVersion: v1
kind: Service
metadata: {name: home}
spec: {type: NodePort, clusterIP: 10.96.0.80, selector: {app: home-1}, ports: [{port: 80, targetPort: 8080, nodePort: 30080}]}
---
apiVersion: v1
kind: Pod
metadata: {name: on-host, labels: {app: on-host}}
spec: {nodeName: home-2, hostNetwork: true, containers: [{name: web, ports: [{containerPort: 8081}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: on-host}
spec: {type: NodePort, selector: {app: on-host}, ports: [{port: 80, targetPort: 8081, nodePort: 30081}]}
---
apiVersion: v1
kind: Pod
metadata: {name: db, labels: {app: db}, annotations: {poplin/ip: 10.244.3.20}}
spec: {nodeName: home-1, containers: [{name: db, ports: [{containerPort: 5432}]}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db}
spec: {podSelector: {matchLabels: {app: db}}, ingress: [{from: [{podSelector: {matchLabels: {app: office-1}}}]}]}
