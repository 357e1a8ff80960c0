apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/part-of: shop
  name: shop
---
apiVersion: v1
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/part-of: shop
  name: web
  namespace: shop
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: web
  namespace: shop
rules:
- apiGroups:
  - ""
  resources:
  - configmaps
  verbs:
  - get
---
apiVersion: v1
data:
  nginx.conf: |
    server {
      listen 8080;
    }
kind: ConfigMap
metadata:
  name: web-7f9g2c5t4k
  namespace: shop
---
apiVersion: v1
data:
  password: aHVudGVyMg==
kind: Secret
metadata:
  name: db-6m2k8b5h9d
  namespace: shop
type: Opaque
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    metallb.io/loadBalancerIPs: 192.0.2.240
  labels:
    app.kubernetes.io/part-of: shop
  name: web
  namespace: shop
spec:
  ports:
  - name: http
    port: 80
    protocol: TCP
    targetPort: http
  selector:
    app.kubernetes.io/name: web
  type: LoadBalancer
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: shop
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: web
  template:
    metadata:
      labels:
        app.kubernetes.io/name: web
    spec:
      containers:
      - image: nginx:1.29
        name: web
        ports:
        - containerPort: 8080
          name: http
---
apiVersion: v1
kind: Pod
metadata:
  labels:
    app.kubernetes.io/name: web
  name: web-1
  namespace: shop
spec:
  containers:
  - image: nginx:1.29
    name: web
    ports:
    - containerPort: 8080
      name: http
  nodeName: alpha
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: web
  namespace: shop
spec:
  rules:
  - host: shop.example.com
---
apiVersion: poplin/v1alpha1
kind: Cluster
metadata:
  name: home
  namespace: shop
spec:
  loadBalancerCIDRs:
  - 192.0.2.240/28
  podCIDRs:
  - 10.244.0.0/16
  serviceCIDRs:
  - 10.96.0.0/16
---
apiVersion: poplin/v1alpha1
kind: Node
metadata:
  name: alpha
  namespace: shop
spec:
  addresses:
  - 192.0.2.1
