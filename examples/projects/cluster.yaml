# Three nodes that deploy a web site from git, one after the other. docs/guides/projects.md explains it.
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: projects}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  runtimePods: [docker]
  ingress:
    classes:
    - {name: poplin, default: true}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: alpha, labels: {role: web}}
spec: {addresses: [192.0.2.1]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: beta, labels: {role: web}}
spec: {addresses: [192.0.2.2]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: gamma, labels: {role: web}}
spec: {addresses: [192.0.2.3]}
