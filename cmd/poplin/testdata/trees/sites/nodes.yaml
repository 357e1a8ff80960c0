#   vps-1 203.0.113.10 ──┐            ┌── home-router ──── home-1 192.168.1.10, home-2 192.168.1.11
#                        ├── client ──┤
#   vps-2 192.0.2.70 ────┘            └── office-router ── office-1 192.168.1.10, office-2 192.168.1.11
#
# Node N has the subnet 10.244.N.0/24, and a pod with its own name at 10.244.N.10.
# The office's router has random ports, so the two sites need a relay.
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: sites}
spec:
  podCIDRs: [10.244.0.0/16, "fd00:244::/48"]
  serviceCIDRs: [10.96.0.0/16]
  overlay: {backend: wireguard, mesh: true}
  guardedLinks: uplinks
  networkPolicy: enforce
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: vps-1}
spec: {addresses: [203.0.113.10], relay: true, publicKey: uB3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE=}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: vps-1}
spec: {node: vps-1, cidrs: [10.244.1.0/24, "fd00:244:0:1::/64"]}
---
apiVersion: v1
kind: Pod
metadata: {name: vps-1, labels: {app: vps-1}, annotations: {poplin/ip: "10.244.1.10,fd00:244:0:1::10"}}
spec: {nodeName: vps-1, containers: [{name: web, ports: [{containerPort: 8080}]}]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: vps-2}
spec: {addresses: [192.0.2.70], relay: true, publicKey: izS9kWupCF5JzirAykfmqQ3LvoGB8t1BwgQMUouVjhE=}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: vps-2}
spec: {node: vps-2, cidrs: [10.244.2.0/24, "fd00:244:0:2::/64"]}
---
apiVersion: v1
kind: Pod
metadata: {name: vps-2, labels: {app: vps-2}, annotations: {poplin/ip: "10.244.2.10,fd00:244:0:2::10"}}
spec: {nodeName: vps-2, containers: [{name: web, ports: [{containerPort: 8080}]}]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: home-1, labels: {topology.kubernetes.io/zone: home}}
spec: {addresses: [192.168.1.10], publicKey: +x6802yesa//6P87/urczFpdEaZhahTMbL7SE0BrSBE=}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: home-1}
spec: {node: home-1, cidrs: [10.244.3.0/24, "fd00:244:0:3::/64"]}
---
apiVersion: v1
kind: Pod
metadata: {name: home-1, labels: {app: home-1}, annotations: {poplin/ip: "10.244.3.10,fd00:244:0:3::10"}}
spec: {nodeName: home-1, containers: [{name: web, ports: [{containerPort: 8080}]}]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: home-2, labels: {topology.kubernetes.io/zone: home}}
spec: {addresses: [192.168.1.11], publicKey: NDPORFg3S0saAP3O5mot+ORDEQPzolRCBKb46FXY5hE=}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: home-2}
spec: {node: home-2, cidrs: [10.244.4.0/24, "fd00:244:0:4::/64"]}
---
apiVersion: v1
kind: Pod
metadata: {name: home-2, labels: {app: home-2}, annotations: {poplin/ip: "10.244.4.10,fd00:244:0:4::10"}}
spec: {nodeName: home-2, containers: [{name: web, ports: [{containerPort: 8080}]}]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: office-1, labels: {topology.kubernetes.io/zone: office, lab.poplin/router: random-ports}}
spec: {addresses: [192.168.1.10], publicKey: s4XRI8d96shTgQvQRsnoZAaLS/v1EbUlejTLEeL0axE=}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: office-1}
spec: {node: office-1, cidrs: [10.244.5.0/24, "fd00:244:0:5::/64"]}
---
apiVersion: v1
kind: Pod
metadata: {name: office-1, labels: {app: office-1}, annotations: {poplin/ip: "10.244.5.10,fd00:244:0:5::10"}}
spec: {nodeName: office-1, containers: [{name: web, ports: [{containerPort: 8080}]}]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: office-2, labels: {topology.kubernetes.io/zone: office}}
spec: {publicKey: 0fLH4gnIM7//V5EsCwHyKtdlkMLcI7hVgwuGY3x91RE=}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: office-2}
spec: {node: office-2, cidrs: [10.244.6.0/24, "fd00:244:0:6::/64"]}
---
apiVersion: v1
kind: Pod
metadata: {name: office-2, labels: {app: office-2}, annotations: {poplin/ip: "10.244.6.10,fd00:244:0:6::10"}}
spec: {nodeName: office-2, containers: [{name: web, ports: [{containerPort: 8080}]}]}
