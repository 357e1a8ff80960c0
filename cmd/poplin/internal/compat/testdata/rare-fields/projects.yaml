apiVersion: poplin/v1alpha1
kind: Project
metadata: {name: shop, namespace: shop}
spec: {path: compose, files: [shop/stack.yml], profiles: [live], composeName: shop, nodeName: node-1, jobs: [migrate], decrypt: true}
