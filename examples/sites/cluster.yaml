# A rented server, and machines behind the routers of a home and an office. See docs/guides/mesh.md.
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: sites}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  overlay: {backend: wireguard, mesh: true}
