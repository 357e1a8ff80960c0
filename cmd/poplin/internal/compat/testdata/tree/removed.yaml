apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: node-3}
spec: {addresses: [192.0.2.3]}
---
apiVersion: v1
kind: Pod
metadata: {name: first}
spec: {nodeName: node-1}
