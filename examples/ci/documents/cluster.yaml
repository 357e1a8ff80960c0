# Documents to try the jobs of this example with. See docs/guides/review.md.
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: reviewed}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  overlay: {backend: vxlan}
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
