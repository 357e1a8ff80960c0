apiVersion: v1
kind: Service
metadata: {name: primary, annotations: {poplin/open-connections: reset}}
spec: {selector: {app: db, poplin/node: node-1}, ports: [{port: 5432}]}
---
apiVersion: v1
kind: Service
metadata: {name: members, annotations: {poplin/dns-targets: names}}
spec: {clusterIP: None, selector: {app: db}}
