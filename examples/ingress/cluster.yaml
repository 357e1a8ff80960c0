# Three nodes that serve web sites on ports 80 and 443. docs/guides/ingress.md explains it.
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: ingress}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  networkPolicy: enforce
  ingress:
    classes:
    - {name: poplin, default: true}
    # With this line, the hosts in the field tls of an Ingress get certificates.
    # acme: {server: "https://acme-v02.api.letsencrypt.org/directory"}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: alpha, labels: {ingress: public}}
spec: {addresses: [192.0.2.1]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: beta, labels: {ingress: public}}
spec: {addresses: [192.0.2.2]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: gamma, labels: {ingress: public}}
spec: {addresses: [192.0.2.3]}
