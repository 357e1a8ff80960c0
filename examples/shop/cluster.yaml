# A shop of ten services, moved from Kubernetes. docs/guides/from-kubernetes.md explains it.
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: shop}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  runtimePods: [podman]
  ignoreKinds: [Deployment.apps]   # podman runs them
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: alpha}
spec: {addresses: [192.0.2.1]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: beta}
spec: {addresses: [192.0.2.2]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: gamma}
spec: {addresses: [192.0.2.3]}
