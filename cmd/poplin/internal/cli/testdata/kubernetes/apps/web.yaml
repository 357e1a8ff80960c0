apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  selector: &labels
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      containers:
      - &container
        name: web
        image: nginx:1.29
        env:
        - {name: DEBUG, value: "off"}
      - <<: *container
        name: sidecar
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec:
  maxUnavailable: 1
  selector: *labels
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80}]
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {nodeName: alpha}
