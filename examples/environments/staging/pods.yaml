# The pods of the shared Service web in staging.
apiVersion: v1
kind: Pod
metadata: {name: web-1, labels: {app: web}}
spec:
  nodeName: staging-1
  containers: [{name: web, ports: [{containerPort: 8080}]}]
