apiVersion: v1
kind: Namespace
metadata: {name: shop, labels: {team: shop}}
spec: {finalizers: [kubernetes]}
status: {phase: Active}
---
apiVersion: v1
kind: NamespaceList
items:
  - {apiVersion: v1, kind: Namespace, metadata: {name: blog, labels: {team: blog}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: every-field, namespace: shop}
spec:
  podSelector:
    matchLabels: {app: web}
    matchExpressions: [{key: canary, operator: DoesNotExist}]
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - ipBlock: {cidr: 198.51.100.0/24, except: [198.51.100.128/25]}
        - namespaceSelector: {matchLabels: {team: blog}, matchExpressions: [{key: stage, operator: NotIn, values: [test]}]}
          podSelector: {matchLabels: {app: proxy}, matchExpressions: [{key: tier, operator: In, values: [edge, front]}]}
        - namespaceSelector: {}
      ports: [{port: http}, {port: 5000, endPort: 5999, protocol: UDP}]
  egress:
    - to:
        - ipBlock: {cidr: "2001:db8::/32", except: ["2001:db8:1::/48"]}
        - namespaceSelector: {matchLabels: {team: shop}, matchExpressions: [{key: stage, operator: Exists}]}
        - podSelector: {matchLabels: {app: db}, matchExpressions: [{key: role, operator: In, values: [primary]}]}
      ports: [{port: 5432, endPort: 5433}, {protocol: UDP}]
---
# Without policyTypes, a policy isolates ingress, and egress if it has such rules.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicyList
items:
  - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny-ingress}, spec: {podSelector: {}}}
  - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: allow-egress}, spec: {podSelector: {}, egress: [{}]}}
