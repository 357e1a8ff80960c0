# The documents of a repository that also has the compose projects of its hosts. docs/guides/files.md explains it.
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: files}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  runtimePods: [docker]
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: alpha}
spec: {addresses: [192.0.2.1]}
