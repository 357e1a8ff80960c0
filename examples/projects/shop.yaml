# The compose project in compose/shop, and the route to it.
apiVersion: poplin/v1alpha1
kind: Project
metadata: {name: shop}
spec:
  path: compose/shop
  nodeSelector: {role: web}
  pods: [web]
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec:
  selector: {app: shop}
  ports: [{port: 80}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec:
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}
