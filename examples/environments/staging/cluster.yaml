# The settings and hosts of staging.
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: staging}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: staging-1}
spec: {addresses: [192.0.2.11]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: staging-2}
spec: {addresses: [192.0.2.12]}
