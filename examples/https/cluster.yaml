# Containers of Docker on these hosts can be pods.
apiVersion: poplin/v1alpha1
kind: Cluster
metadata:
  name: https
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  runtimePods: [docker]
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
