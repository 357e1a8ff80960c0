package policy

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// Direction is that of a connection, as a pod sees it.
type Direction uint8

// The directions.
const (
	Ingress Direction = iota
	Egress
)

// Directions returns both directions.
func Directions() []Direction { return []Direction{Ingress, Egress} }

// String returns "ingress" or "egress".
func (d Direction) String() string { return [...]string{"ingress", "egress"}[d] }

// Of returns the rules of a policy for the direction.
func (d Direction) Of(p *schema.NetworkPolicy) *schema.PolicyRules {
	if d == Egress {
		return &p.Egress
	}
	return &p.Ingress
}

// End is one end of a connection.
type End struct {
	// Pod is nil for nodes, pods in the host's network and hosts outside the cluster.
	Pod *schema.Pod
	// Address is invalid if it is not known. Then no ipBlock matches.
	Address netip.Addr
}

const dnsPort = 53

// resolverPod is what the cluster's DNS server counts as, so that the usual rule for kube-dns allows it.
var resolverPod = &schema.Pod{
	Meta: schema.Meta{Name: schema.Name{Namespace: "kube-system", Name: "kube-dns"}, Labels: map[string]string{"k8s-app": "kube-dns"}},
	Ports: []schema.ContainerPort{
		{Name: "dns", Port: dnsPort, Protocol: schema.UDP}, {Name: "dns-tcp", Port: dnsPort, Protocol: schema.TCP},
	},
}

// Resolver returns the end for an address of the cluster's DNS server.
func Resolver(address netip.Addr) End { return End{resolverPod, address} }

// DNSPorts returns port 53 of TCP and UDP.
func DNSPorts() Ports {
	port := schema.PortRange{First: dnsPort, Last: dnsPort}
	return Ports{{schema.TCP, port}, {schema.UDP, port}}
}

// Rules says which connections the policies of a revision allow. It is immutable.
type Rules struct {
	policies   []*schema.NetworkPolicy
	namespaces map[string]map[string]string // the labels of those with a document
	closes     [2]bool                      // by direction

	// Without the indexes, a plan costs pods times policies, and the square of the ipBlocks of a rule.
	bySelector map[selectorKey][]int // positions in policies
	peers      map[*schema.PolicyRule]peerIndex
}

// NewRules returns the rules of a revision.
func NewRules(c *schema.Config) *Rules {
	r := &Rules{
		policies: c.Policies, namespaces: map[string]map[string]string{},
		bySelector: map[selectorKey][]int{}, peers: map[*schema.PolicyRule]peerIndex{},
	}
	for _, n := range c.Namespaces {
		r.namespaces[n.Meta.Name.Name] = n.Labels
	}

	for i, p := range c.Policies {
		r.index(i)
		for _, d := range Directions() {
			r.closes[d] = r.closes[d] || d.Of(p).Isolates
		}
	}
	return r
}

// Closes reports whether any policy isolates a direction. Then it is closed for the addresses of
// a node's subnets that belong to no known pod.
func (r *Rules) Closes(d Direction) bool { return r.closes[d] }

// Isolating returns the policies that isolate a pod in a direction.
func (r *Rules) Isolating(d Direction, pod *schema.Pod) []*schema.NetworkPolicy {
	if pod.HostNetwork || pod == resolverPod || !r.closes[d] {
		return nil
	}

	var out []*schema.NetworkPolicy
	for _, i := range r.candidates(pod) {
		if p := r.policies[i]; d.Of(p).Isolates && p.Pods.MatchesPod(pod) {
			out = append(out, p)
		}
	}
	return out
}

// Grant is a rule that allows a pod connections with a peer.
type Grant struct {
	Policy *schema.NetworkPolicy
	Rule   *schema.PolicyRule
	Ports  Ports
}

// Grants returns the rules that allow connections between a pod and a peer in a direction.
func (r *Rules) Grants(d Direction, pod *schema.Pod, peer End) []Grant {
	return r.GrantsOf(r.Isolating(d, pod), d, pod, peer)
}

// GrantsOf is Grants for a caller that has kept the result of Isolating.
func (r *Rules) GrantsOf(isolating []*schema.NetworkPolicy, d Direction, pod *schema.Pod, peer End) []Grant {
	var out []Grant
	for _, p := range isolating {
		for i := range d.Of(p).Rules {
			rule := &d.Of(p).Rules[i]
			if ports := r.granted(d, p.Namespace, rule, pod, peer); len(ports) > 0 {
				out = append(out, Grant{p, rule, ports})
			}
		}
	}
	return out
}

// Permits returns the ports on which the policies of a pod allow connections with a peer.
func (r *Rules) Permits(d Direction, pod *schema.Pod, peer End) Ports {
	switch {
	case pod.LabelsPending && r.closes[d]:
		return nil
	case len(r.Isolating(d, pod)) == 0:
		return AllPorts()
	}

	var out Ports
	for _, g := range r.Grants(d, pod, peer) {
		out = out.Union(g.Ports)
	}
	return out
}

// Allowed returns the ports on which the policies of both ends allow connections. It does not know
// that a node always reaches its own pods.
func (r *Rules) Allowed(from, to End) Ports {
	out := AllPorts()
	if from.Pod == to.Pod {
		return out
	}

	if from.Pod != nil {
		out = r.Permits(Egress, from.Pod, to)
	}
	if to.Pod != nil {
		out = out.Intersect(r.Permits(Ingress, to.Pod, from))
	}
	return out
}

// granted returns the ports on which a rule allows connections between a pod and a peer.
func (r *Rules) granted(d Direction, namespace string, rule *schema.PolicyRule, pod *schema.Pod, peer End) Ports {
	if peer.Pod != nil && (peer.Pod.HostNetwork || peer.Pod.LabelsPending) {
		peer.Pod = nil
	}

	destination := pod
	if d == Egress {
		destination = peer.Pod
	}

	isInBlock, others := r.searchPeers(rule, peer.Address)
	if isInBlock || len(rule.Peers) == 0 {
		return RulePorts(rule, destination)
	}

	var out Ports
	for _, p := range others {
		if !r.matchesPeer(namespace, p, peer) {
			continue
		}

		ports := RulePorts(rule, destination)
		if p.Block != nil || peer.Pod != resolverPod {
			return ports
		}
		out = ports.Intersect(DNSPorts()) // all services of the host answer on the resolver's address
	}
	return out
}

// matchesPeer reports whether an entry of a policy in a namespace matches an end.
func (r *Rules) matchesPeer(namespace string, p schema.PolicyPeer, end End) bool {
	switch {
	case p.Block != nil:
		return p.Block.Contains(end.Address)
	case end.Pod == nil:
		return false
	case p.Namespaces == nil && end.Pod.Namespace != namespace:
		return false
	case p.Namespaces != nil && !r.matchesNamespace(*p.Namespaces, end.Pod.Namespace):
		return false
	}
	return p.Pods == nil || p.Pods.MatchesPod(end.Pod)
}

func (r *Rules) matchesNamespace(selector schema.LabelSelector, name string) bool {
	for _, requirement := range selector {
		value, exists := name, true
		if requirement.Key != schema.NamespaceNameLabel {
			value, exists = r.namespaces[name][requirement.Key]
		}

		if !requirement.Meets(value, exists) {
			return false
		}
	}
	return true
}

// Admits reports whether a rule of a policy matches a peer, on whichever port.
func (r *Rules) Admits(p *schema.NetworkPolicy, rule *schema.PolicyRule, peer End) bool {
	if peer.Pod != nil && (peer.Pod.HostNetwork || peer.Pod.LabelsPending) {
		peer.Pod = nil
	}

	matches := func(entry schema.PolicyPeer) bool { return r.matchesPeer(p.Namespace, entry, peer) }
	isInBlock, others := r.searchPeers(rule, peer.Address)
	return len(rule.Peers) == 0 || isInBlock || slices.ContainsFunc(others, matches)
}
