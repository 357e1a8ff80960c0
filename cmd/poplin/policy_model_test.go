package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// This file is a slow and plain model of NetworkPolicy, after the API reference of Kubernetes and
// docs/guides/policy.md. It shares no code or type with the implementation, which gets the model as documents.

// modelPolicy is a NetworkPolicy. The JSON of Spec is that of the document.
type modelPolicy struct {
	Namespace string    `json:"namespace"`
	Spec      modelSpec `json:"spec"`
}

type modelSpec struct {
	PodSelector *modelSelector `json:"podSelector,omitzero"`
	PolicyTypes []string       `json:"policyTypes,omitzero"`
	Ingress     []modelRule    `json:"ingress,omitzero"`
	Egress      []modelRule    `json:"egress,omitzero"`
}

type modelRule struct {
	From  []modelPeer `json:"from,omitzero"`
	To    []modelPeer `json:"to,omitzero"`
	Ports []modelPort `json:"ports,omitzero"`
}

type modelPeer struct {
	PodSelector       *modelSelector `json:"podSelector,omitzero"`
	NamespaceSelector *modelSelector `json:"namespaceSelector,omitzero"`
	IPBlock           *modelBlock    `json:"ipBlock,omitzero"`
}

type modelBlock struct {
	CIDR   netip.Prefix   `json:"cidr"`
	Except []netip.Prefix `json:"except,omitzero"`
}

type modelPort struct {
	Protocol string `json:"protocol,omitzero"`
	Port     any    `json:"port,omitzero"` // nil, a float64 or a string
	EndPort  int    `json:"endPort,omitzero"`
}

type modelSelector struct {
	MatchLabels      map[string]string `json:"matchLabels,omitzero"`
	MatchExpressions []modelExpression `json:"matchExpressions,omitzero"`
}

type modelExpression struct {
	Key      string   `json:"key"`
	Operator string   `json:"operator"`
	Values   []string `json:"values,omitzero"`
}

// modelPod is a pod. One with hostNetwork has the addresses of its node.
type modelPod struct {
	namespace, name string
	node            int // from 1
	hostNetwork     bool
	labels          map[string]string
	ports           []containerPort
	addresses       [2]netip.Addr // IPv4 and IPv6
	clusterIPs      [2]netip.Addr // of a Service with only this pod
}

func (p *modelPod) String() string { return p.namespace + "/" + p.name }

type containerPort struct {
	Name     string `json:"name,omitzero"`
	Protocol string `json:"protocol"`
	Number   int    `json:"containerPort"`
}

// modelWorld is all that decides about a connection.
type modelWorld struct {
	namespaces map[string]map[string]string // the labels of those with a document
	pods       []*modelPod
	policies   []modelPolicy
}

// modelEnd is one end of a connection: a pod, a node, or a host outside of the cluster.
type modelEnd struct {
	address netip.Addr
	pod     *modelPod // nil for hosts
	node    int       // 0 outside of the cluster
}

// modelConnection is a connection after the translation of Service addresses. ICMP has port 0.
type modelConnection struct {
	from, to modelEnd
	protocol string
	port     int
}

func (c modelConnection) String() string {
	name := func(e modelEnd) string {
		if e.pod == nil {
			return e.address.String()
		}
		return fmt.Sprintf("%s (%s)", e.pod, e.address)
	}

	return fmt.Sprintf("%s to %s, %d/%s", name(c.from), name(c.to), c.port, c.protocol)
}

var (
	resolverAddresses = [2]netip.Addr{netip.MustParseAddr("10.96.0.10"), netip.MustParseAddr("fd00:96::a")}
	resolverPod       = &modelPod{
		namespace: "kube-system", name: "kube-dns", labels: map[string]string{"k8s-app": "kube-dns"},
		ports: []containerPort{{"dns", "UDP", 53}, {"dns-tcp", "TCP", 53}},
	}
)

// isQuery reports whether a connection goes to the resolver of the client's node, which also listens on the gateway.
func (c modelConnection) isQuery() bool {
	if c.port != 53 || c.protocol != "UDP" && c.protocol != "TCP" {
		return false
	}

	gateways := gatewayAddresses(c.from.node)
	return slices.Contains(resolverAddresses[:], c.to.address) || slices.Contains(gateways[:], c.to.address)
}

// allows reports whether the policies allow a connection.
func (w *modelWorld) allows(c modelConnection) bool {
	for _, end := range []*modelEnd{&c.from, &c.to} {
		if end.pod != nil && end.pod.hostNetwork {
			end.pod = nil
		}
	}

	switch {
	case c.from.pod != nil && c.from.pod == c.to.pod: // a pod cannot block itself
		return true
	case c.from.pod == nil && c.from.node == c.to.node: // nor its node
		return true
	case c.isQuery():
		c.to.pod = resolverPod
		return w.allowsAt(c.from.pod, "Egress", c)
	}

	return w.allowsAt(c.from.pod, "Egress", c) && w.allowsAt(c.to.pod, "Ingress", c)
}

// allowsAt reports whether the policies that select one end allow the connection.
func (w *modelWorld) allowsAt(pod *modelPod, direction string, c modelConnection) bool {
	isolated := false

	for _, p := range w.policies {
		if pod == nil || p.Namespace != pod.namespace || !p.Spec.PodSelector.matches(pod.labels) || !p.Spec.hasType(direction) {
			continue
		}
		isolated = true

		for _, r := range p.Spec.Ingress {
			if direction == "Ingress" && w.anyPeerMatches(r.From, p.Namespace, c.from) && anyPortMatches(r.Ports, c) {
				return true
			}
		}
		for _, r := range p.Spec.Egress {
			if direction == "Egress" && w.anyPeerMatches(r.To, p.Namespace, c.to) && anyPortMatches(r.Ports, c) {
				return true
			}
		}
	}

	return !isolated
}

func (s modelSpec) hasType(direction string) bool {
	if len(s.PolicyTypes) > 0 {
		return slices.Contains(s.PolicyTypes, direction)
	}

	return direction == "Ingress" || len(s.Egress) > 0
}

func (w *modelWorld) anyPeerMatches(peers []modelPeer, namespace string, end modelEnd) bool {
	return len(peers) == 0 || slices.ContainsFunc(peers, func(p modelPeer) bool {
		switch {
		case p.IPBlock != nil:
			excepted := slices.ContainsFunc(p.IPBlock.Except, func(e netip.Prefix) bool { return e.Contains(end.address) })
			return p.IPBlock.CIDR.Contains(end.address) && !excepted
		case end.pod == nil || !p.PodSelector.matches(end.pod.labels):
			return false
		case p.NamespaceSelector == nil:
			return end.pod.namespace == namespace
		}

		labels := map[string]string{"kubernetes.io/metadata.name": end.pod.namespace}
		maps.Copy(labels, w.namespaces[end.pod.namespace])
		return p.NamespaceSelector.matches(labels)
	})
}

func anyPortMatches(ports []modelPort, c modelConnection) bool {
	return len(ports) == 0 || slices.ContainsFunc(ports, func(p modelPort) bool {
		if cmp.Or(p.Protocol, "TCP") != c.protocol {
			return false
		}

		switch port := p.Port.(type) {
		case string:
			return c.to.pod != nil && slices.Contains(c.to.pod.ports, containerPort{port, c.protocol, c.port})
		case float64:
			return c.port == int(port) || c.port > int(port) && c.port <= p.EndPort
		}
		return true
	})
}

// matches reports whether labels meet the selector. A missing selector has no conditions.
func (s *modelSelector) matches(labels map[string]string) bool {
	if s == nil {
		return true
	}

	for key, want := range s.MatchLabels {
		if value, has := labels[key]; !has || value != want {
			return false
		}
	}

	for _, e := range s.MatchExpressions {
		value, has := labels[e.Key]
		in := has && slices.Contains(e.Values, value)
		if holds := map[string]bool{"In": in, "NotIn": !in, "Exists": has, "DoesNotExist": !has}; !holds[e.Operator] {
			return false
		}
	}

	return true
}

// modelNodes is the number of nodes.
const modelNodes = 3

// nodeAddresses returns the underlay addresses of a node.
func nodeAddresses(node int) [2]netip.Addr {
	return addressPair("192.0.2.%d", "2001:db8::%d", node)
}

// gatewayAddresses returns the addresses of a node's bridge.
func gatewayAddresses(node int) [2]netip.Addr {
	return addressPair("10.244.%d.1", "fd00:244:0:%d::1", node)
}

func addressPair(ipv4, ipv6 string, args ...any) [2]netip.Addr {
	return [2]netip.Addr{netip.MustParseAddr(fmt.Sprintf(ipv4, args...)), netip.MustParseAddr(fmt.Sprintf(ipv6, args...))}
}

// outsideAddresses are those of the lab's host client.
var outsideAddresses = nodeAddresses(254)

// newModelWorld returns the pods a, b and c of the namespaces red, green and blue, and a pod with hostNetwork.
// Each has a label with its name, and the ports 80 and 81 of TCP and UDP. The TCP port http is 81 in the pods c, else 80.
func newModelWorld() *modelWorld {
	w := &modelWorld{namespaces: map[string]map[string]string{"red": {"team": "shop"}, "green": {"team": "blog"}}}
	nodes := []int{1, 1, 2, 2, 3, 1, 3, 2, 3}

	for i, node := range nodes {
		name := []string{"a", "b", "c"}[i%3]
		pod := &modelPod{
			namespace: []string{"red", "green", "blue"}[i/3], name: name, node: node, labels: map[string]string{"app": name},
			ports:      []containerPort{{"http", "TCP", 80}, {"admin", "TCP", 81}, {"game", "UDP", 80}, {"", "UDP", 81}},
			addresses:  addressPair("10.244.%d.%d", "fd00:244:0:%d::%d", node, 11+i),
			clusterIPs: addressPair("10.96.0.%d", "fd00:96::%d", 21+i),
		}
		if name == "c" {
			pod.ports[0].Name, pod.ports[1].Name = "admin", "http"
		}
		w.pods = append(w.pods, pod)
	}

	w.pods = append(w.pods, &modelPod{
		namespace: "red", name: "host", node: 2, hostNetwork: true, labels: map[string]string{"app": "a"}, addresses: nodeAddresses(2),
		ports: []containerPort{{"http", "TCP", 80}, {"admin", "TCP", 81}, {"game", "UDP", 80}, {"", "UDP", 81}},
	})

	return w
}

// clusterDocuments returns the documents that are the same for all worlds.
func clusterDocuments(backend string) string {
	var b strings.Builder
	fmt.Fprintf(&b, `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: policies}
spec:
  podCIDRs: [10.244.0.0/16, "fd00:244::/48"]
  serviceCIDRs: [10.96.0.0/16, "fd00:96::/112"]
  clientCIDRs: [%s/32, "%s/128"]
  overlay: {backend: %s}
  removalLimit: 100%%
  networkPolicy: enforce
`, outsideAddresses[0], outsideAddresses[1], backend)

	for node := 1; node <= modelNodes; node++ {
		metadata := fields{"name": fmt.Sprint("node-", node)}
		cidrs := []string{fmt.Sprintf("10.244.%d.0/24", node), fmt.Sprintf("fd00:244:0:%d::/64", node)}
		b.WriteString(documentText("poplin/v1alpha1", "Node", metadata, fields{"addresses": nodeAddresses(node)}))
		b.WriteString(documentText("poplin/v1alpha1", "Subnet", metadata, fields{"node": metadata["name"], "cidrs": cidrs}))
	}

	for _, p := range newModelWorld().pods {
		if p.hostNetwork {
			continue
		}

		var ports []fields
		for i, port := range p.ports {
			ports = append(ports, fields{"name": fmt.Sprint("p", i), "protocol": port.Protocol, "port": port.Number + servicePortOffset,
				"targetPort": port.Number})
		}
		spec := fields{"clusterIPs": p.clusterIPs, "selector": fields{"only": p.name}, "ports": ports}
		b.WriteString(documentText("v1", "Service", fields{"namespace": p.namespace, "name": p.name}, spec))
	}

	return b.String()
}

// servicePortOffset is the difference between the ports of a Service and those of its pod. Policies see the latter.
const servicePortOffset = 8000

// documents returns the pods, namespaces and policies.
func (w *modelWorld) documents() string {
	var b strings.Builder

	for _, p := range w.pods {
		labels := map[string]string{"only": p.name}
		maps.Copy(labels, p.labels)

		metadata := fields{"namespace": p.namespace, "name": p.name, "labels": labels}
		if !p.hostNetwork {
			metadata["annotations"] = fields{"poplin/ip": p.addresses[0].String() + "," + p.addresses[1].String()}
		}
		spec := fields{"nodeName": fmt.Sprint("node-", p.node), "hostNetwork": p.hostNetwork, "containers": []fields{{"ports": p.ports}}}
		b.WriteString(documentText("v1", "Pod", metadata, spec))
	}

	for _, name := range slices.Sorted(maps.Keys(w.namespaces)) {
		b.WriteString(documentText("v1", "Namespace", fields{"name": name, "labels": w.namespaces[name]}, nil))
	}
	for i, p := range w.policies {
		metadata := fields{"namespace": p.Namespace, "name": fmt.Sprint("p", i)}
		b.WriteString(documentText("networking.k8s.io/v1", "NetworkPolicy", metadata, p.Spec))
	}

	return b.String()
}

// fields is a map in a document.
type fields map[string]any

func documentText(apiVersion, kind string, metadata fields, spec any) string {
	text, err := json.Marshal(fields{"apiVersion": apiVersion, "kind": kind, "metadata": metadata, "spec": spec})
	if err != nil {
		panic(err)
	}

	return "--- " + string(text) + "\n"
}
