# Forms that kubectl accepts. The file starts with a byte order mark.
apiVersion: v1
kind: Service
metadata: {name: db, labels: null}
spec: {ports: [{port: 5432}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: db-addresses, labels: {kubernetes.io/service-name: db}}
addressType: IPv4
ports: [{port: 5432}]
endpoints: [{addresses: [198.51.100.1, 198.51.100.2]}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: db-names, labels: {kubernetes.io/service-name: db}}
addressType: FQDN
ports: [{port: 5432}]
endpoints: [{addresses: [db.example.com]}]
