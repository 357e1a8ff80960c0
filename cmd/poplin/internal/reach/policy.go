package reach

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// peer is the other end of a connection, as the policies of a pod see it.
type peer struct {
	pod        *schema.Pod
	isResolver bool
	// host is set for an address of a node. replaces says that it stands for another client.
	host     *node
	replaces bool
	address  address
}

func (s sender) asPeer() peer {
	if s.pod != nil {
		return peer{pod: s.pod.Pod, address: s.address}
	}
	return peer{host: s.node, replaces: s.replaces, address: s.address}
}

func (e endpoint) asPeer() peer {
	if e.pod != nil && e.host == nil {
		return peer{pod: e.pod.Pod, address: e.address}
	}
	return peer{host: e.host, address: e.address}
}

func (p peer) String() string {
	switch {
	case p.isResolver:
		return "the cluster's DNS"
	case p.pod != nil:
		return p.pod.Meta.Name.String()
	}
	return sender{node: p.host, address: p.address}.String()
}

// question asks whether the policies of a pod allow a connection with a peer.
type question struct {
	*Network
	direction policy.Direction
	own       *pod
	peer      peer
	port      port
}

// checkPolicy asks the policies of one end.
func (n *Network) checkPolicy(d policy.Direction, own *pod, other peer, at port) check {
	mode := n.config.PolicyMode()
	isPending := own.LabelsPending && n.rules.Closes(d)
	if !mode.Active() || own.isFuture || len(n.policiesOf(own, d)) == 0 && !isPending {
		return pass
	}

	q := question{n, d, own, other, at}
	c := check{verdict: api.Fails, cause: Policy, words: q.denial, stopsIn: q.stopsIn}
	if !isPending {
		c.verdict = n.test(other.address, q.blocks, func(a netip.Addr) bool { return len(q.grants(a, true)) > 0 })
	}

	switch {
	case c.verdict == api.Passes:
		c.words = q.allowance
	case mode == schema.PolicyAudit:
		c.verdict, c.words = api.Passes, q.audit
	case c.verdict == api.Unknown:
		c.words = q.doubt
	}
	return c
}

// grants returns the rules that allow connections with the peer at an address: on the port of the question, or on any.
func (q question) grants(a netip.Addr, onPort bool) []policy.Grant {
	all := q.rules.GrantsOf(q.policiesOf(q.own, q.direction), q.direction, q.own.Pod, policy.End{Pod: q.peer.pod, Address: a})
	return slices.DeleteFunc(all, func(g policy.Grant) bool { return onPort && !g.Ports.Contains(q.port.protocol, q.port.number) })
}

// blocks returns the ranges that the policies of the pod tell apart.
func (q question) blocks() (out []netip.Prefix) {
	for _, p := range q.policiesOf(q.own, q.direction) {
		out = appendBlocks(out, q.direction.Of(p).Rules)
	}
	return out
}

func appendBlocks(list []netip.Prefix, rules []schema.PolicyRule) []netip.Prefix {
	for _, rule := range rules {
		for _, entry := range rule.Peers {
			if entry.Block != nil {
				list = append(append(list, entry.Block.CIDR), entry.Block.Except...)
			}
		}
	}
	return list
}

// stopsIn reports whether another revision does not allow the same ends either, or lacks one of them.
func (q question) stopsIn(other *Network) bool {
	own, same := other.pods[q.own.Meta.Name], q.peer
	if same.pod != nil && !same.isResolver {
		p := other.pods[same.pod.Meta.Name]
		if p == nil {
			return true
		}
		same.pod = p.Pod
	}
	return own == nil || other.checkPolicy(q.direction, own, same, q.port).verdict != api.Passes
}

// allGrants returns the grants for each address that the peer may have.
func (q question) allGrants(onPort bool) (out []policy.Grant) {
	for _, a := range q.samples(q.peer.address, q.blocks) {
		out = append(out, q.grants(a, onPort)...)
	}
	return out
}

func (q question) subject() string { return fmt.Sprintf("%s of %s", q.direction, q.own.Meta.Name) }

func (q question) peerText() string {
	if q.direction == policy.Egress {
		return "to " + q.peer.String()
	}
	return "from " + q.peer.String()
}

func (q question) granting() string {
	var names []string
	for _, g := range q.allGrants(true) {
		names = lists.AppendNew(names, fmt.Sprintf("%s (%s)", g.Policy.Meta.Name, g.Rule.Place))
	}
	return record.JoinNames(names)
}

func (q question) allowance() (reason, remedy string) {
	return fmt.Sprintf("NetworkPolicy %s allows the %s %s", q.granting(), q.subject(), q.peerText()), ""
}

func (q question) doubt() (reason, remedy string) {
	return fmt.Sprintf("NetworkPolicy %s allows the %s only for some of the addresses that %s may have",
		q.granting(), q.subject(), q.peer), roughRemedy
}

func (q question) audit() (reason, remedy string) {
	reason, _ = q.denial()
	return fmt.Sprintf("the Cluster only audits policies (%s); once enforced, %s", q.config.Cluster.Place, reason), ""
}

func (q question) denial() (reason, remedy string) {
	if q.own.LabelsPending {
		return fmt.Sprintf("%s is closed until its labels are known", q.own.Meta.Name),
			"check with `poplin status pods` that the container runs and is a pod, and the problems in `poplin status`"
	}

	isolating := lists.Map(q.policiesOf(q.own, q.direction), func(p *schema.NetworkPolicy) string {
		return fmt.Sprintf("%s (%s)", p.Meta.Name, p.Place)
	})
	reason = fmt.Sprintf("NetworkPolicy %s denies the %s: %s", record.JoinNames(isolating), q.subject(), q.lack())
	if q.peer.replaces {
		reason += ", which has replaced the client's address"
	}
	return reason, q.remedy()
}

// lack says what the rules do not allow.
func (q question) lack() string {
	var others policy.Ports
	for _, g := range q.allGrants(false) {
		others = others.Union(g.Ports)
	}
	if len(others) == 0 {
		return "no rule allows connections " + q.peerText()
	}

	// The question may be about the same number with another protocol, so TCP is not implied.
	ports := make([]string, len(others))
	for i, r := range others {
		ports[i] = r.String()
		if r.Protocol == schema.TCP {
			ports[i] += "/tcp"
		}
	}
	return fmt.Sprintf("only port %s is allowed for connections %s", strings.Join(ports, ","), q.peerText())
}

func (q question) remedy() string {
	if q.peer.replaces {
		return "keep the client's address: connect to the node of the pod, and set externalTrafficPolicy: Local in the Service"
	}

	ports := fmt.Sprintf("port %d/%s", q.port.number, q.port.protocol)
	if !q.port.protocol.HasPorts() {
		ports = "no ports, because only such a rule allows ICMP"
	}

	entry := "an ipBlock that contains " + q.peer.address[0].String()
	if a := q.peer.address.exact(); a.IsValid() {
		entry = "an ipBlock that contains " + a.String()
	}

	switch other := q.peer.pod; {
	case q.peer.isResolver && q.port.number == dnsPort:
		entry = "a namespaceSelector for " + schema.NamespaceNameLabel + "=kube-system and a podSelector for k8s-app=kube-dns in one entry"
		ports = "port 53 of UDP and TCP"
	case q.peer.host != nil && q.direction == policy.Ingress:
		return q.admitNode(ports)
	case q.peer.host != nil && !q.peer.address.exact().IsValid():
		entry = "an ipBlock with the address of " + q.peer.host.name
	case q.peer.isResolver, other == nil:
	case other.Namespace != q.own.Namespace:
		entry = fmt.Sprintf("a namespaceSelector for %s=%s and a podSelector for %s in one entry",
			schema.NamespaceNameLabel, other.Namespace, q.peerSelector())
	default:
		entry = "a podSelector for " + q.peerSelector()
	}
	return fmt.Sprintf("to allow it, add an %s rule with %s, and %s", q.direction, entry, ports)
}

// peerSelector names the pod for a podSelector. All proxies of a class share their label.
func (q question) peerSelector() string {
	if class := q.config.Cluster.Ingress.ClassOf(q.peer.pod); class != nil {
		return schema.ProxyLabel + "=" + class.Name
	}
	return q.peer.String()
}

// admitNode returns the rule that admits a host, directly and through Services. Its addresses come from its subnet, so the
// rule lasts only if a document pins that.
func (q question) admitNode(ports string) string {
	host, family := q.peer.host, schema.FamilyOf(q.peer.address[0].Addr())
	tunnel, gateway := q.innerAddresses(host, family)

	pin := ""
	if !slices.ContainsFunc(q.config.Subnets, func(s *schema.Subnet) bool { return s.Node == host.name }) {
		claimed := lists.Map(host.claims, netip.Prefix.String)
		pin = fmt.Sprintf("pin the subnet of %s with a Subnet {node: %s, cidrs: [%s]}, and ", host.name, host.name, strings.Join(claimed, ", "))
	}
	if !tunnel.exact().IsValid() {
		return fmt.Sprintf("to allow it, pin the subnet of %s with a Subnet document, and add an ingress rule with an ipBlock for its first "+
			"two addresses, and %s; that also admits the clients whom %[1]s forwards", host.name, ports)
	}

	sources := slices.Concat(tunnel, gateway)
	if q.config.Cluster.Overlay.Backend == schema.BackendNone {
		sources = append(sources, underlayAddress(host, family)...)
	}

	blocks := lists.Map(slices.Compact(sources), netip.Prefix.String)
	const format = "to allow it, %sadd an ingress rule with an ipBlock for each of %s, and %s; that also admits the clients whom %s forwards"
	return fmt.Sprintf(format, pin, strings.Join(blocks, ", "), ports, host.name)
}
