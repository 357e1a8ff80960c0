apiVersion: v1
kind: Service
metadata:
  name: nas
  annotations: {poplin/load-balancing: consistent-hash}
spec: {ports: [{port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: nas
  labels: {kubernetes.io/service-name: nas}
  annotations: {poplin/reach: through-node, poplin/weight: "3"}
addressType: IPv4
ports: [{port: 5000}]
endpoints: [{addresses: [192.168.1.5], nodeName: node-1}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: nas
  annotations:
    nginx.ingress.kubernetes.io/auth-url: http://site.shop.svc.cluster.local/check
    nginx.ingress.kubernetes.io/auth-method: POST
    nginx.ingress.kubernetes.io/auth-request-redirect: https://nas.example.org/
    nginx.ingress.kubernetes.io/auth-snippet: proxy_set_header X-Forwarded-Host $http_host;
    nginx.ingress.kubernetes.io/whitelist-source-range: 198.51.100.0/24
    nginx.ingress.kubernetes.io/denylist-source-range: 198.51.100.7
    nginx.ingress.kubernetes.io/limit-rps: "5"
    nginx.ingress.kubernetes.io/limit-allowlist: 198.51.100.8/29
    nginx.ingress.kubernetes.io/proxy-body-size: 8m
    nginx.ingress.kubernetes.io/proxy-connect-timeout: "7"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "120"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "90"
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS
    nginx.ingress.kubernetes.io/upstream-vhost: nas.lan
    nginx.ingress.kubernetes.io/x-forwarded-prefix: /nas
spec:
  rules:
    - host: nas.example.org
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: nas, port: {number: 80}}}}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: former
  annotations:
    nginx.ingress.kubernetes.io/permanent-redirect: https://nas.example.org$request_uri
spec:
  rules:
    - host: former.example.org
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: nas, port: {number: 80}}}}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: paused
  annotations:
    nginx.ingress.kubernetes.io/temporal-redirect: https://status.example.org/
    nginx.ingress.kubernetes.io/temporal-redirect-code: "307"
spec:
  rules:
    - host: paused.example.org
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: nas, port: {number: 80}}}}]}
