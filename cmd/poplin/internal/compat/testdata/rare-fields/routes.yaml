apiVersion: v1
kind: Service
metadata: {name: site, namespace: shop}
spec: {selector: {app: web}, ports: [{name: http, port: 80, targetPort: http}]}
---
apiVersion: networking.k8s.io/v1
kind: IngressList
items:
  - metadata:
      name: site
      namespace: shop
      annotations: {kubernetes.io/ingress.class: private, poplin/source-ranges: "10.0.0.0/8, 192.0.2.7"}
    spec:
      tls: [{hosts: ["*.example.com"], secretName: wildcard}]
      defaultBackend: {service: {name: site, port: {name: http}}}
      rules:
        - host: "*.example.com"
          http:
            paths:
              - {path: /a, pathType: Exact, backend: {service: {name: site, port: {number: 80}}}}
              - {path: /b, pathType: ImplementationSpecific, backend: {service: {name: site, port: {name: http}}}}
