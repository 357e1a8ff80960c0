# Scenarios for the world of newModelWorld in policy_model_test.go. Tests compare all connections with
# the model. allows and denies have some verdicts for the model itself.
#
#          node-1         node-2               node-3
#   red    a b            c host               .        team: shop
#   green  c              a                    b        team: blog
#   blue   .              b                    a c

- name: no policies
  allows: [red/a green/a 80/TCP, outside red/a 80/TCP]

- name: deny all ingress
  policies: [{namespace: red, spec: {podSelector: {}}}]
  allows: [red/a green/a 80/TCP, red/a red/a 80/TCP, red/host red/c 80/TCP, green/a red/host 80/TCP]
  denies: [red/a red/b 80/TCP, green/a red/a 80/UDP, outside red/a 80/TCP, red/host red/a 80/TCP]

- name: deny all egress
  policies: [{namespace: red, spec: {policyTypes: [Egress]}}]
  allows: [green/a red/a 80/TCP, red/host green/b 80/TCP]
  denies: [red/a red/b 80/TCP, red/a dns 53/UDP, red/c red/host 80/TCP, red/a outside 80/TCP]

- name: an empty list of egress rules does not isolate
  policies: [{namespace: red, spec: {ingress: [{}], egress: []}}]
  allows: [red/a green/a 80/TCP, green/a red/a 80/TCP]

- name: egress rules also isolate ingress by default
  policies: [{namespace: red, spec: {egress: [{}]}}]
  allows: [red/a green/a 80/TCP]
  denies: [green/a red/a 80/TCP]

- name: rules outside of policyTypes allow nothing
  policies:
  - {namespace: red, spec: {}}
  - {namespace: red, spec: {policyTypes: [Egress], ingress: [{}], egress: [{}]}}
  denies: [green/a red/a 80/TCP]

- name: a pod selector stays in its namespace
  policies:
  - {namespace: red, spec: {podSelector: {matchLabels: {app: c}}, ingress: [{from: [{podSelector: {matchLabels: {app: a}}}]}]}}
  allows: [red/a red/c 80/TCP, green/a red/b 80/TCP]
  denies: [red/b red/c 80/TCP, green/a red/c 80/TCP]

- name: a pod gets and loses a label
  labels: {red/a: {app: b}, red/b: {app: a}}
  policies:
  - {namespace: red, spec: {podSelector: {matchLabels: {app: c}}, ingress: [{from: [{podSelector: {matchLabels: {app: a}}}]}]}}
  allows: [red/b red/c 80/TCP]
  denies: [red/a red/c 80/TCP]

- name: a namespace selector
  policies: [{namespace: red, spec: {ingress: [{from: [{namespaceSelector: {matchLabels: {team: blog}}}]}]}}]
  allows: [green/b red/a 80/TCP]
  denies: [red/b red/a 80/TCP, blue/a red/a 80/TCP]

- name: a namespace gets and loses a label
  labels: {green: {}, blue: {team: blog}}
  policies: [{namespace: red, spec: {ingress: [{from: [{namespaceSelector: {matchLabels: {team: blog}}}]}]}}]
  allows: [blue/a red/a 80/TCP]
  denies: [green/b red/a 80/TCP]

- name: all namespaces are not all addresses
  policies: [{namespace: green, spec: {ingress: [{from: [{namespaceSelector: {}}]}]}}]
  allows: [blue/a green/c 80/TCP]
  denies: [outside green/c 80/TCP, red/host green/c 80/TCP]

- name: two selectors in one peer must both match
  policies:
  - namespace: red
    spec:
      ingress: [{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: blue}}, podSelector: {matchLabels: {app: b}}}]}]
  allows: [blue/b red/a 80/TCP]
  denies: [blue/a red/a 80/TCP, red/b red/a 80/TCP]

- name: one of two peers must match
  policies:
  - namespace: red
    spec:
      ingress: [{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: blue}}}, {podSelector: {matchLabels: {app: b}}}]}]
  allows: [blue/a red/a 80/TCP, red/b red/a 80/TCP]
  denies: [green/b red/a 80/TCP]

- name: expressions, and labels that are missing
  labels: {blue/a: {}}
  policies:
  - namespace: green
    spec:
      podSelector: {matchExpressions: [{key: app, operator: In, values: [a, b]}]}
      ingress:
      - from:
        - namespaceSelector: {matchExpressions: [{key: team, operator: DoesNotExist}]}
          podSelector: {matchExpressions: [{key: app, operator: NotIn, values: [b]}]}
      - from: [{namespaceSelector: {matchExpressions: [{key: team, operator: Exists}]}}]
        ports: [{port: 81}]
  allows: [blue/a green/a 80/TCP, blue/c green/b 80/TCP, red/a green/a 81/TCP, blue/b green/c 80/TCP]
  denies: [blue/b green/a 81/TCP, red/a green/a 80/TCP]

- name: ports, protocols and ranges
  policies:
  - {namespace: red, spec: {ingress: [{ports: [{port: 81}]}]}}
  - {namespace: green, spec: {ingress: [{ports: [{protocol: UDP}, {protocol: SCTP, port: 80}]}]}}
  - {namespace: blue, spec: {ingress: [{ports: [{port: 70, endPort: 80}, {protocol: UDP, port: 81, endPort: 9000}]}]}}
  allows: [green/a red/a 81/TCP, red/a green/a 81/UDP, red/a blue/a 80/TCP, red/a blue/a 81/UDP]
  denies: [green/a red/a 81/UDP, red/a green/a 80/TCP, red/a blue/a 81/TCP, red/a blue/a 80/UDP]

- name: a named port for ingress
  policies: [{namespace: red, spec: {ingress: [{ports: [{port: http}, {port: admin, protocol: UDP}]}]}}]
  allows: [green/a red/a 80/TCP, green/a red/c 81/TCP]
  denies: [green/a red/a 81/TCP, green/a red/c 80/TCP, green/a red/a 81/UDP]

- name: a named port for egress is that of the destination
  policies:
  - {namespace: red, spec: {policyTypes: [Egress], egress: [{ports: [{port: http}]}]}}
  - {namespace: green, spec: {policyTypes: [Egress], egress: [{to: [{ipBlock: {cidr: 10.244.3.0/24}}], ports: [{port: http}]}]}}
  allows: [red/a blue/c 81/TCP, red/c blue/a 80/TCP, green/a blue/c 81/TCP]
  denies: [red/a blue/c 80/TCP, red/a red/host 80/TCP, green/a blue/b 80/TCP]

- name: rules do not combine their peers and ports
  policies:
  - {namespace: red, spec: {ingress: [{from: [{podSelector: {matchLabels: {app: a}}}], ports: [{port: 80}]}]}}
  - {namespace: red, spec: {ingress: [{from: [{podSelector: {matchLabels: {app: b}}}], ports: [{port: 81}]}]}}
  allows: [red/a red/c 80/TCP, red/b red/c 81/TCP]
  denies: [red/a red/c 81/TCP, red/b red/c 80/TCP]

- name: both ends must agree
  policies:
  - {namespace: red, spec: {policyTypes: [Egress], egress: [{to: [{namespaceSelector: {}, podSelector: {matchLabels: {app: c}}}]}]}}
  - {namespace: green, spec: {ingress: [{from: [{namespaceSelector: {}, podSelector: {matchLabels: {app: a}}}]}]}}
  allows: [red/a green/c 80/TCP]
  denies: [red/b green/c 80/TCP, red/a green/b 80/TCP]

- name: blocks match pods, nodes and other hosts
  policies:
  - namespace: red
    spec:
      ingress:
      - from:
        - ipBlock: {cidr: 0.0.0.0/0, except: [10.244.0.0/16]}
        - ipBlock: {cidr: "fd00:244::/48", except: ["fd00:244:0:3::/64"]}
  - {namespace: blue, spec: {policyTypes: [Egress], egress: [{to: [{ipBlock: {cidr: 192.0.2.2/32}}, {ipBlock: {cidr: 10.244.1.0/24}}]}]}}
  allows: [outside red/a 80/TCP, blue/a red/host 80/TCP, blue/a green/c 80/TCP]
  denies: [green/a red/a 80/TCP, blue/a green/a 80/TCP]

- name: except narrows only its own block
  policies:
  - namespace: blue
    spec:
      ingress:
      - from: [{ipBlock: {cidr: 10.244.0.0/16, except: [10.244.1.0/24]}}]
      - from: [{ipBlock: {cidr: 10.244.1.11/32}}]
        ports: [{port: 80}]
  allows: [red/a blue/a 80/TCP, red/c blue/a 81/TCP]
  denies: [red/a blue/a 81/TCP, red/b blue/a 80/TCP]

- name: the usual rule for DNS
  policies:
  - namespace: red
    spec:
      policyTypes: [Egress]
      egress:
      - to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}, podSelector: {matchLabels: {k8s-app: kube-dns}}}]
  - {namespace: green, spec: {policyTypes: [Egress], egress: [{ports: [{port: dns, protocol: UDP}]}]}}
  allows: [red/a dns 53/UDP, red/a dns 53/TCP, green/a dns 53/UDP]
  denies: [red/a dns 80/TCP, red/a green/a 80/TCP, green/a dns 53/TCP]
