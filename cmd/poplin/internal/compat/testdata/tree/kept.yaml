apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: node-1}
spec: {addresses: [192.0.2.1]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: node-2}
spec: {addresses: [192.0.2.2]}
---
apiVersion: v1
kind: Pod
metadata: {name: web-1, labels: {app: web}}
spec: {nodeName: node-1, containers: [{name: web, ports: [{containerPort: 8080}]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: web-2, labels: {app: web}}
spec: {nodeName: node-2, containers: [{name: web, ports: [{containerPort: 8080}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, targetPort: 8080, nodePort: 30080}]}
