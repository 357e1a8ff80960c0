# The documents of the lab script reached. <a|b|c> is a choice, of which the first revision has the first alternative.
# "--- #optional" begins a document that a change may remove, and "--- #absent" one that it may add.
--- #
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: reached}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  loadBalancerCIDRs: [192.0.2.128/28]
  externalIPCIDRs: [203.0.113.0/24]
  clientCIDRs: [<172.16.0.0/24||172.16.0.0/24, 198.51.100.0/24|192.0.2.248/29>]
  nodePortAddresses: [<primary|all|192.0.2.2/31>]
  masquerade: {<|enabled: false|exclude: [172.16.0.0/24]|exclude: [192.0.2.0/24]>}
  networkPolicy: <enforce|audit|"off">
  ingress: {classes: [{name: poplin, default: true, nodeClients: <false|true>}]}
  firewall:
    mode: <enforce|audit|"off">
    restrict: [<|30080|80|8088, 30053/udp|30000-32767|8000>]
    allow:
    - {ports: [<9100|9100-9200|9101>], from: [<nodes|198.51.100.0/24|192.0.2.0/24|10.244.0.0/16|192.0.2.1>]}
    - {ports: [9300/<udp|tcp>]<|, from: [172.16.0.0/12]|, from: [nodes]>}
    <|- {ports: [30080, 80, 8088], from: [198.51.100.7]}|- {ports: [30080, 80], from: [nodes]}|- {from: [192.0.2.254]}>
--- #
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: node-1}
spec:
  addresses: [192.0.2.1]
  <|firewall: {mode: audit}|firewall: {mode: enforce, allow: [{ports: [9200]}]}>
--- #
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: node-2}
spec:
  addresses: [192.0.2.2]
  <|firewall: {mode: "off"}|firewall: {restrict: [80]}|firewall: {allow: [{ports: [9200], from: [172.16.0.9, 192.0.2.3]}]}>
--- #
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: node-3}
spec:
  addresses: [192.0.2.3]
  <|firewall: {mode: enforce, restrict: [30080, 5432]}|drain: true>
--- #
{apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: node-1}, spec: {node: node-1, cidrs: [10.244.1.0/24]}}
--- #
{apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: node-2}, spec: {node: node-2, cidrs: [10.244.2.0/24]}}
--- #
{apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: node-3}, spec: {node: node-3, cidrs: [10.244.3.0/24]}}
--- #
{apiVersion: v1, kind: Namespace, metadata: {name: ops, labels: {team: <ops|dev>}}}

# Pods. A probe has a long timeout, so that a busy machine does not fail it.
--- #optional
apiVersion: v1
kind: Pod
metadata: {name: web-1, labels: {app: <web|wbe>, track: stable}}
spec:
  nodeName: node-1
  containers:
  - ports: [{name: http, containerPort: 8080<|, hostPort: 8088>}]
    readinessProbe: {httpGet: {port: <8080|8079>}, periodSeconds: 1, timeoutSeconds: 30, failureThreshold: 1}
--- #optional
apiVersion: v1
kind: Pod
metadata: {name: web-2, labels: {app: web, track: <canary|stable>}}
spec:
  nodeName: <node-2|node-1|node-3>
  containers:
  - ports: [{name: <http|www>, containerPort: <8080|8081>}]
    readinessProbe: {tcpSocket: {port: <8080|8081>}, periodSeconds: 1, timeoutSeconds: 30, failureThreshold: 1}
--- #absent
apiVersion: v1
kind: Pod
metadata: {name: web-3, labels: {app: web, track: canary}}
spec: {nodeName: node-3, containers: [{ports: [{name: http, containerPort: 8080}]}]}
--- #optional
apiVersion: v1
kind: Pod
metadata: {name: api-1, labels: {app: <api|job>}}
spec:
  nodeName: node-2
  containers:
  - ports:
    - {name: api, containerPort: 8000, hostPort: <8000|8001|8000, hostIP: 192.0.2.2>}
    - {name: stats, containerPort: 8125, protocol: UDP<|, hostPort: 8125>}
--- #optional
apiVersion: v1
kind: Pod
metadata: {name: api-2, labels: {app: api}}
spec:
  nodeName: <node-3|node-1>
  containers:
  - ports: [{name: api, containerPort: <8000|8002>}, {name: stats, containerPort: 8125, protocol: UDP}]
--- #optional
apiVersion: v1
kind: Pod
metadata: {name: db, labels: {app: <db|database>}}
spec:
  nodeName: <node-3|node-2>
  containers:
  - ports: [{name: sql, containerPort: 5432<|, hostPort: 5432>}]
    readinessProbe: {tcpSocket: {port: <sql|5433>}, periodSeconds: 1, timeoutSeconds: 30, failureThreshold: 1}
--- #optional
apiVersion: v1
kind: Pod
metadata: {name: job, labels: {app: <job|api|monitor>}}
spec: {nodeName: <node-1|node-3>, containers: [{ports: [{containerPort: 6060}]}]}
--- #optional
apiVersion: v1
kind: Pod
metadata: {name: monitor, namespace: ops, labels: {app: <monitor|api>}}
spec: {nodeName: node-2, containers: [{ports: [{containerPort: 9090}]}]}
--- #optional
apiVersion: v1
kind: Pod
metadata: {name: agent, namespace: ops, labels: {app: agent}}
spec: {nodeName: <node-3|node-1>, hostNetwork: true, containers: [{ports: [{name: metrics, containerPort: <9200|9100>}]}]}
--- #
apiVersion: v1
kind: Pod
metadata: {name: proxy-1, namespace: ingress, labels: {poplin/ingress-class: poplin}}
spec: {nodeName: node-1, containers: [{ports: [{containerPort: 80, hostPort: 80}]}]}
--- #
apiVersion: v1
kind: Pod
metadata: {name: proxy-2, namespace: ingress, labels: {poplin/ingress-class: poplin}}
spec: {nodeName: node-2, containers: [{ports: [{containerPort: 80, hostPort: 80}]}]}

# Services.
--- #optional
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: NodePort
  selector: {<app: web|app: web, track: stable|app: www|app: web, poplin/node: node-2>}
  ports: [{port: <80|81>, targetPort: <http|8080|8081>, nodePort: <30080|30081>}]
  externalTrafficPolicy: <Cluster|Local>
  internalTrafficPolicy: <Cluster|Local>
  <|publishNotReadyAddresses: true|trafficDistribution: PreferSameNode>
--- #optional
apiVersion: v1
kind: Service
metadata: {name: api}
spec:
  type: <LoadBalancer|NodePort|ClusterIP>
  selector: {app: api}
  ports:
  - {name: api, port: 80, targetPort: <api|8000>}
  <|- {name: more, port: 81, targetPort: 8002}>
  <|externalTrafficPolicy: Local>
  <|loadBalancerSourceRanges: [198.51.100.0/24]|loadBalancerSourceRanges: [192.0.2.0/24]|loadBalancerSourceRanges: [10.244.0.0/16]>
--- #optional
apiVersion: v1
kind: Service
metadata: {name: stats}
spec:
  type: NodePort
  selector: {app: api}
  ports: [{port: 8125, protocol: UDP, targetPort: <stats|8126>, nodePort: 30053}]
  externalTrafficPolicy: <Local|Cluster>
--- #optional
apiVersion: v1
kind: Service
metadata: {name: db}
spec:
  <type: ClusterIP|type: NodePort|type: LoadBalancer|externalIPs: [203.0.113.2]>
  selector: {app: <db|database>}
  ports: [{port: 5432, targetPort: <sql|5433>}]
  <|internalTrafficPolicy: Local>
--- #optional
apiVersion: v1
kind: Service
metadata: {name: public}
spec:
  externalIPs: [<203.0.113.1|203.0.113.3>]
  selector: {app: web}
  ports: [{port: 443, targetPort: http}]
  <|externalTrafficPolicy: Local>
--- #optional
apiVersion: v1
kind: Service
metadata: {name: peers}
spec: {clusterIP: None, selector: {app: <api|job>}, ports: [{port: 8000}]}
--- #optional
apiVersion: v1
kind: Service
metadata: {name: alias, namespace: ops}
spec: {type: ExternalName, externalName: <db|gone>.default.svc.cluster.local, ports: [{port: 5432}]}
--- #optional
apiVersion: v1
kind: Service
metadata: {name: agent, namespace: ops}
spec: {type: <ClusterIP|NodePort>, selector: {app: agent}, ports: [{port: 80, targetPort: metrics}]}
--- #optional
apiVersion: v1
kind: Service
metadata: {name: legacy}
spec: {type: <ClusterIP|NodePort>, ports: [{name: main, port: 70}]}
--- #optional
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: legacy-1, labels: {kubernetes.io/service-name: <legacy|old>}}
addressType: IPv4
ports: [{name: <main|other>, port: 7000}]
endpoints:
- {addresses: [192.0.2.253], conditions: {ready: <true|false>}}
<|- {addresses: [172.16.0.10]}>
--- #absent
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: legacy-2, labels: {kubernetes.io/service-name: legacy}}
addressType: IPv4
ports: [{name: main, port: 9200}]
endpoints: [{addresses: [<192.0.2.1|192.0.2.2>]}]

# Policies.
--- #optional
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db}
spec:
  podSelector: {matchLabels: {app: <db|bd>}}
  ingress:
  - from:
    - podSelector: {<matchLabels: {app: api}||matchExpressions: [{key: app, operator: NotIn, values: [web]}]>}
      <|namespaceSelector: {}|namespaceSelector: {matchLabels: {team: ops}}>
    <|- ipBlock: {cidr: 10.244.1.0/24}|- ipBlock: {cidr: 172.16.0.0/24}|- ipBlock: {cidr: 192.0.2.0/24}|- namespaceSelector: {}>
    ports: [<{port: 5432}|{port: sql}|{port: 5433}|{port: 5000, endPort: 6000}|{protocol: UDP}>]
--- #absent
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec:
  podSelector: {matchLabels: {app: web<|, track: canary>}}
  ingress:
  - from:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: <ingress|ops>}}
    - ipBlock: {<cidr: 0.0.0.0/0, except: [10.244.0.0/16]|cidr: 198.51.100.0/24|cidr: 10.244.0.0/16|cidr: 10.244.3.0/32>}
--- #optional
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: api}
spec:
  podSelector: {matchLabels: {app: api<|, poplin/node: node-2>}}
  ingress:
  - ports: [{port: <api|8000|8002>}]
    <|from: [{podSelector: {}}]|from: [{ipBlock: {cidr: 0.0.0.0/0, except: [172.16.0.0/12, 10.244.2.0/24]}}]>
  - ports: [{port: stats, protocol: UDP}]
    from: [<{namespaceSelector: {matchLabels: {team: ops}}}|{ipBlock: {cidr: 192.0.2.0/24}}|{namespaceSelector: {}}>]
--- #optional
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: job}
spec:
  podSelector: {matchLabels: {app: <job|web>}}
  policyTypes: [<Egress|Ingress, Egress>]
  egress:
  - to: [{podSelector: {matchLabels: {app: <api|web|db>}}}]
  - ports: [<{port: 53}, {port: 53, protocol: UDP}|{port: 54}>]
  <|- to: [{ipBlock: {cidr: 192.0.2.0/24}}]|- to: [{ipBlock: {cidr: 192.0.2.1/32}}]|- to: [{ipBlock: {cidr: 10.96.0.0/16}}]>
  <|- ports: [{port: 30000, endPort: 32767}]|- ports: [{port: http}, {port: 7000}]>
--- #absent
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: default, namespace: <ops|default>}
spec: {podSelector: {}, policyTypes: [<Ingress|Egress|Ingress, Egress>]}
--- #absent
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: proxies, namespace: ingress}
spec:
  podSelector: {<|matchLabels: {poplin/node: node-1}>}
  policyTypes: [Ingress, Egress]
  ingress: [{<|from: [{ipBlock: {cidr: 198.51.100.0/24}}]|from: [{namespaceSelector: {}}]>}]
  egress: [{to: [{namespaceSelector: {}, podSelector: {matchLabels: {app: <web|api>}}}]}]

# Routes.
--- #
{apiVersion: v1, kind: Secret, metadata: {name: team}, stringData: {auth: 'ann:$2a$04$bgBzAf5.0yKD74m6qy0iYuRSBZg0yhmdOFntfWC8OVgIEU6EXiH1G'}}
--- #optional
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop
  annotations: {<|poplin/source-ranges: 192.0.2.0/24|nginx.ingress.kubernetes.io/denylist-source-range: 172.16.0.0/12>}
spec:
  <|ingressClassName: poplin|ingressClassName: popiln>
  rules:
  - host: <shop|store>.test
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: <web|wbe|legacy>, port: {number: <80|70>}}}}]}
--- #optional
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: admin
  annotations:
    <poplin/source-ranges: 198.51.100.7|poplin/source-ranges: 172.16.0.0/24, 10.244.0.0/16|poplin/source-ranges: 192.0.2.0/24|a: b>
spec:
  rules:
  - host: shop.test
    http: {paths: [{path: /<admin|staff>, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
--- #optional
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: api
  annotations: {<nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret: team||poplin/source-ranges: 172.16.0.9>}
spec:
  rules:
  - host: api.test
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: api, port: {number: 80}}}}]}
--- #absent
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: www
  annotations: {<|web.poplin/open-paths: /admin>}
spec:
  rules:
  - host: www.test
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
