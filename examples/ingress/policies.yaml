# Optional: both namespaces deny by default, and the other policies allow what the proxies need.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny-all, namespace: ingress}
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny-all, namespace: default}
spec:
  podSelector: {}
  policyTypes: [Ingress]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: proxy, namespace: ingress}
spec:
  podSelector:
    matchLabels: {poplin/ingress-class: poplin}
  policyTypes: [Ingress, Egress]
  ingress:
  # Visitors.
  - ports: [{port: 80}, {port: 443}]
  # The other proxies, which copy certificates.
  - from:
    - podSelector:
        matchLabels: {poplin/ingress-class: poplin}
    ports: [{port: 7443}]
  egress:
  # The endpoints of routes, and the other proxies.
  - to:
    - namespaceSelector: {}
  # DNS, and the ACME server.
  - ports: [{port: 53, protocol: UDP}, {port: 53}, {port: 443}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: from-proxy, namespace: default}
spec:
  podSelector: {}
  ingress:
  - from:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: ingress}
      podSelector:
        matchLabels: {poplin/ingress-class: poplin}
