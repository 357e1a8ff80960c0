# The Services of the compose project staging.
apiVersion: v1
kind: Service
metadata: {name: web, namespace: staging}
spec:
  type: NodePort
  selector: {app: web}
  ports: [{port: 80, nodePort: 30082}]
---
apiVersion: v1
kind: Service
metadata: {name: app, namespace: staging}
spec:
  selector: {app: app}
  ports: [{port: 8000}]
---
apiVersion: v1
kind: Service
metadata: {name: db, namespace: staging}
spec:
  selector: {app: db}
  ports: [{port: 6379}]
