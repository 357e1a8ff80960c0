# The settings and hosts of production.
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: production}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: production-1}
spec: {addresses: [192.0.2.21]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: production-2}
spec: {addresses: [192.0.2.22]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: production-3}
spec: {addresses: [192.0.2.23]}
