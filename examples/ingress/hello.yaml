# The site hello.example.com.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: hello}
spec:
  ingressClassName: poplin
  rules:
  - host: hello.example.com
    http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service: {name: hello, port: {name: http}}
---
apiVersion: v1
kind: Service
metadata: {name: hello}
spec:
  selector: {app: hello}
  ports: [{name: http, port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: Pod
metadata: {name: hello-1, labels: {app: hello}}
spec:
  nodeName: alpha
  containers: [{name: web, ports: [{containerPort: 8080}]}]
---
apiVersion: v1
kind: Pod
metadata: {name: hello-2, labels: {app: hello}}
spec:
  nodeName: beta
  containers: [{name: web, ports: [{containerPort: 8080}]}]
