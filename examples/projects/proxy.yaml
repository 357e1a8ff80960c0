# A proxy of the class poplin on each node with the label. Poplin starts it.
apiVersion: v1
kind: Pod
metadata:
  name: proxy
  namespace: ingress
  labels: {poplin/ingress-class: poplin}
spec:
  nodeSelector: {role: web}
  containers:
  - name: proxy
    ports:
    - {name: http, containerPort: 80, hostPort: 80}
    - {name: https, containerPort: 443, hostPort: 443}
