apiVersion: poplin/v1alpha1
kind: Cluster
metadata:
  name: rare
  annotations: {poplin/force: "2026-12-01"}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  loadBalancerCIDRs: [203.0.113.0/28, 192.0.2.240/29]
  loadBalancerZones: [{range: 192.0.2.240/29, zones: [home]}]
  loadBalancerRoutedCIDRs: [203.0.113.0/28]
  dns: {lan: {zone: lb.home.arpa, addresses: [192.0.2.247], allowFrom: [192.0.2.9/32]}}
  metrics: {port: 8287, allowFrom: [192.0.2.9/32]}
  overlay: {backend: wireguard, mesh: true}
  guardedLinks: uplinks
  networkPolicy: enforce
  firewall:
    mode: enforce
    restrict: [22]
    allow: [{ports: [22, 60000-61000/udp], from: [192.0.2.9, 198.51.100.0/24, nodes]}, {links: [tailscale0, wg*], protocols: [vrrp, 47]}]
  alerts: {deniedFor: 10m}
  ingress:
    acme: {server: "https://acme.example/directory", email: admin@example.com, reissue: "2026-12-29"}
    classes:
      - name: private
        default: true
        challenge: dns-01
        trustedProxies: [192.0.2.9/32]
        proxyProtocol: true
        accessLog: true
        nodeClients: true
  rollout: {protect: ["vpn.example.com:443", "192.0.2.9:22"]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: node-1, labels: {topology.kubernetes.io/zone: home}}
spec:
  addresses: [192.0.2.1]
  advertise: "home.example.net:4500"
  publicKey: "222222222222222222222222222222222222222222A="
  firewall: {mode: audit, restrict: [30080], allow: [{ports: [5432], protocols: [esp], from: [nodes], links: [eth0]}]}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: node-1}
spec: {node: node-1, cidrs: [10.244.1.0/24]}
---
apiVersion: v1
kind: Pod
metadata:
  name: laptop
  annotations: {poplin/ip: 10.244.1.126, poplin/wireguard-key: "333333333333333333333333333333333333333333A="}
spec: {nodeName: node-1}
---
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: shop, labels: {app: web}}
spec:
  nodeName: node-1
  containers:
    - name: web
      ports:
        - {name: http, containerPort: 8080, hostPort: 80}
        - {containerPort: 5353, protocol: UDP, hostPort: 5353, hostIP: 192.0.2.1}
      readinessProbe: {grpc: {port: 9090, service: shop.Orders}}
---
apiVersion: v1
kind: Pod
metadata: {name: proxy, labels: {poplin/ingress-class: private}}
spec: {nodeName: node-1}
---
apiVersion: v1
kind: Pod
metadata: {name: without-node, namespace: shop}
spec: {containers: [{name: web}]}
---
apiVersion: v1
kind: Service
metadata: {name: legacy}
spec: {ports: [{port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: legacy, labels: {kubernetes.io/service-name: legacy}, annotations: {poplin/reach: directly}}
addressType: IPv4
ports: [{port: 80}]
readinessProbe: {tcpSocket: {port: 80}}
endpoints: [{addresses: [198.51.100.80]}]
