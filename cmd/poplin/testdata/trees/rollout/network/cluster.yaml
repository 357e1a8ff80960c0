apiVersion: poplin/v1alpha1
kind: Cluster
metadata:
  name: rollout
  annotations: {}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  externalIPCIDRs: [0.0.0.0/0]
  loadBalancerCIDRs: [192.0.2.240/29]
  nodePortRange: 30000-32767
  overlay: {backend: vxlan, mtu: 1300}
  gossip: {port: 8286}
  dns: {upstreams: [203.0.113.53]}
  rollout: {protect: ["203.0.113.20:443", "192.0.2.1:22"]}
