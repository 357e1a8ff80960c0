# Each host prints its own documents with `poplin enroll`. A lab replaces these keys, and puts each zone behind a router.
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: vps}
spec:
  addresses: [203.0.113.10]
  relay: true
  publicKey: z+Bivhu+4ifSiClsPowHNncWpuPaX//7zbkwRFfj7xE=
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: vps}
spec: {node: vps, cidrs: [10.244.1.0/24]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: home-1, labels: {topology.kubernetes.io/zone: home}}
spec:
  publicKey: +x6802yesa//6P87/urczFpdEaZhahTMbL7SE0BrSBE=
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: home-1}
spec: {node: home-1, cidrs: [10.244.2.0/24]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: home-2, labels: {topology.kubernetes.io/zone: home}}
spec:
  publicKey: NDPORFg3S0saAP3O5mot+ORDEQPzolRCBKb46FXY5hE=
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: home-2}
spec: {node: home-2, cidrs: [10.244.3.0/24]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: office-1, labels: {topology.kubernetes.io/zone: office}}
spec:
  publicKey: s4XRI8d96shTgQvQRsnoZAaLS/v1EbUlejTLEeL0axE=
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: office-1}
spec: {node: office-1, cidrs: [10.244.4.0/24]}
