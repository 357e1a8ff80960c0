package reach

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	dnsPort = 53
	// maxTranslations limits how often a connection may be sent on from one frontend to the next.
	maxTranslations = 4
)

// sender is the source of a packet, as the next rule sees it.
type sender struct {
	// pod is set if the packet has the address of a pod, and node is then its node.
	pod *pod
	// node without pod says that the packet has an address of that host. isInner says that it is in the pod ranges.
	node    *node
	isInner bool
	// replaces says that the host has put its address in the place of another client's.
	replaces bool
	address  address
}

func (s sender) String() string {
	switch {
	case s.pod != nil:
		return s.pod.Meta.Name.String()
	case s.node != nil && s.address.exact().IsValid():
		return fmt.Sprintf("node %s (%s)", s.node.name, s.address.exact())
	case s.node != nil:
		return "node " + s.node.name
	}
	return s.address.exact().String()
}

// endpoint is the destination of a packet. It is a pod, a host, or else some other address.
type endpoint struct {
	pod *pod
	// host is set for an address of a node. pod may then be one in the host's network.
	host    *node
	isInner bool
	isOther bool // see Target
	address address
	port    uint16
	// gateway is the node through which the others reach a device, or nil.
	gateway *node
}

// packet is the first packet of a connection on its way.
type packet struct {
	*Network
	Way
	family   schema.Family
	protocol schema.Protocol
	from     sender
	// at is the node that has the packet. It is nil while the packet is outside of the cluster.
	at *node
	// via is the node through which an outside client routes, or nil if that is not known.
	via *node
	// isFresh says that the packet has not left the node of its sender yet.
	isFresh bool
	// keepsSource says that a host has dialed an address outside of the pod and service ranges, and has chosen its source for that.
	keepsSource bool
	// isFuture says that the client is a pod that does not exist yet.
	isFuture     bool
	translations int

	// dialed is the first destination, and visited the last node in the trail. Only Trace sets them.
	dialed  *endpoint
	visited *node
}

// Ask follows a connection.
func (n *Network) Ask(c Client, t Target) Answer {
	if t.URL.Path != "" {
		return n.request(c, t)
	}

	p := packet{Network: n, Way: Way{Verdict: api.Passes}, protocol: t.Protocol, isFuture: c.Future != nil}
	p.family = n.familyOf(c, t)

	switch client, host := n.locate(c); {
	case c.Address.IsValid() && schema.FamilyOf(c.Address) != p.family:
		return p.stop(result(api.Fails, Missing, "%s has no %s address", c, p.family))
	case client == nil && host == nil && !c.Address.IsValid():
		return p.stop(result(api.Fails, Missing, "there is no %s", c))
	case client == nil && host == nil && view.Owns(n.config.Cluster.PodCIDRs, c.Address):
		return p.stop(n.checkUnknownPod(c.Address))
	case client == nil && host == nil:
		p.from, p.via = sender{address: exactly(c.Address)}, n.node(t.Via)
		return p.dial(t)
	case host != nil:
		return p.start(client, host).dial(t)
	default:
		cases := lists.Map(n.placesFor(t), func(host *node) Answer { return p.start(client, host).dial(t) })
		return either("the node of "+c.String(), cases...)
	}
}

// checkUnknownPod judges a client in the pod ranges that is no known pod, such as a virtual machine on the bridge of a node.
func (n *Network) checkUnknownPod(a netip.Addr) check {
	host := n.subnetOwner(a)
	if host != nil && !host.isExternal && n.config.PolicyMode() == schema.PolicyEnforce && n.rules.Closes(policy.Egress) {
		return result(api.Fails, Guard, "no pod is known at %s, and such addresses are closed while a policy isolates pods", a)
	}
	return result(api.Unknown, Elsewhere, "no pod is known at the client's address %s", a)
}

// locate returns the pod and the node of a client. A pod in the host's network counts as its node.
func (n *Network) locate(c Client) (client *pod, host *node) {
	switch {
	case c.Future != nil:
		client = n.newPod(c.Future)
		client.isFuture = true
	case c.Address.IsValid():
		client, host = n.ownerIndex().pods[c.Address], n.ownerIndex().nodes[c.Address]
	default:
		client, host = n.pods[c.Pod], n.node(c.Node)
	}

	switch {
	case client == nil:
		return nil, host
	case client.HostNetwork:
		return nil, client.node
	}
	return client, client.node
}

// placesFor returns the nodes on which a pod is tried if its own is not known. They matter only at the ports of a node:
// the pod runs on that node, or arrives with the address of another. One stands for all that the documents treat alike.
func (n *Network) placesFor(t Target) (out []*node) {
	dialed := cmp.Or(n.node(t.Node), n.ownerIndex().nodes[t.Address])
	if dialed == nil && !t.Address.IsValid() {
		return []*node{{name: AnyNode}}
	}

	for _, class := range n.nodeClasses() {
		if slices.Contains(class, dialed) {
			out = append(out, dialed)
		}
		if other := lists.First(class, func(host *node) bool { return host != dialed }); other != nil {
			out = append(out, other)
		}
	}

	if len(out) == 0 {
		return []*node{{name: AnyNode}}
	}
	return out
}

// familyOf returns the family in which a client dials a target.
func (n *Network) familyOf(c Client, t Target) schema.Family {
	switch {
	case t.Address.IsValid():
		return schema.FamilyOf(t.Address)
	case t.Family != 0:
		return t.Family
	case c.Address.IsValid():
		return schema.FamilyOf(c.Address)
	}

	if s := lists.Search(n.config.Services, t.Service); s != nil && len(s.Families) > 0 {
		return s.Families[0]
	}
	if host := n.node(t.Node); host != nil {
		for _, f := range append(n.families(), schema.Families()...) {
			if ofFamily(host.addresses, f).IsValid() {
				return f
			}
		}
	}
	return n.families()[0]
}

// start returns the packet at its sender, which is a pod on a node or the node itself.
func (p packet) start(client *pod, host *node) packet {
	p.at, p.isFresh = host, true
	p.from = sender{node: host, address: underlayAddress(host, p.family)}
	if client != nil {
		p.from = sender{pod: client, node: host, address: p.podAddress(client, p.family)}
	}

	if host.isExternal {
		return p.meets(result(api.Unknown, Elsewhere, "%s is an external node, whose rules Poplin does not know", host.name))
	}
	return p
}

func (p packet) meets(c check) packet {
	p.Way = p.after(c)
	return p
}

func (p packet) stop(c check) Answer { return Answer{p.after(c)} }

// dial follows the packet from its sender to a target.
func (p packet) dial(t Target) Answer {
	switch {
	case t.Service.Name != "":
		return p.dialService(t)
	case t.Address.IsValid():
		return p.dialAddress(t)
	case t.Node != "":
		if host := p.node(t.Node); host != nil {
			e := p.hostEndpoint(host, t.IsInner, t.Port)
			e.isOther = t.IsOther
			return p.send(e)
		}
		return p.stop(result(api.Fails, Missing, "there is no node %s", t.Node))
	case p.pods[t.Pod] == nil:
		return p.stop(result(api.Fails, Missing, "there is no pod %s", t.Pod))
	}
	return p.send(p.podEndpoint(p.pods[t.Pod], t.Port))
}

// dialAddress finds out whose address the client dials.
func (p packet) dialAddress(t Target) Answer {
	p = p.dials(exactly(t.Address), t.Port)
	if t.Address.IsLoopback() {
		return p.stop(result(api.Unknown, Elsewhere, "%s is a loopback address, which only its own host or pod reaches", t.Address))
	}

	cluster := p.config.Cluster
	if cluster.DNS.Enabled && (slices.Contains(cluster.DNS.Addresses, t.Address) || t.Port == dnsPort && p.isOwnGateway(t.Address)) {
		return p.dialDNS(t.Address, t.Port)
	}
	if answer := p.dialFrontend(t); answer != nil {
		return answer
	}

	if p.from.pod != nil && !cluster.MetadataAccess && compile.IsMetadataAddress(t.Address) {
		if t.Port != dnsPort {
			return p.stop(result(api.Fails, Guard, "pods may not reach metadata services (metadataAccess of the Cluster)"))
		}
		p = p.meets(result(api.Unknown, Elsewhere, "pods reach the metadata address %s only if it is a nameserver of their host", t.Address))
	}
	return p.send(p.addressEndpoint(netip.AddrPortFrom(t.Address, t.Port)))
}

// isOwnGateway reports whether an address is a gateway of the sender's node. The DNS server also listens there.
func (p packet) isOwnGateway(a netip.Addr) bool {
	return p.at != nil && slices.ContainsFunc(p.at.subnets, func(s compile.Subnet) bool { return slices.Contains(s.Gateways, a) })
}

// dialDNS follows a packet to the cluster's DNS server, which each node runs for itself.
func (p packet) dialDNS(a netip.Addr, number uint16) Answer {
	if p.at == nil {
		return p.stop(result(api.Unknown, Elsewhere, "%s is the cluster's DNS, which outside hosts need a route and dns.allowFrom for", a))
	}

	p.Server = Server{Node: p.at.name, Protocol: p.protocol, Port: number}
	if p.from.pod == nil {
		return Answer{p.Way}
	}
	resolver := peer{pod: policy.Resolver(a).Pod, address: exactly(a), isResolver: true}
	return Answer{p.meetsPolicy(policy.Egress, p.from.pod, resolver, number).Way}
}

// Lookup reports whether a client can resolve the names of Services. Only pods use the cluster's DNS.
func (n *Network) Lookup(c Client) Answer {
	dns := n.config.Cluster.DNS
	switch client, _ := n.locate(c); {
	case client == nil:
		return Answer{{Verdict: api.Passes}}
	case !dns.Enabled || len(dns.Addresses) == 0:
		return Answer{Way{}.after(result(api.Fails, Missing, "the Cluster has no DNS (%s)", n.config.Cluster.Place))}
	case !n.config.Cluster.ResolvesFor(client.Pod):
		return Answer{Way{}.after(result(api.Fails, Missing, "%s has dnsPolicy: %s (%s)", c, client.DNSPolicy, client.Place))}
	}
	return n.Ask(c, Target{Address: dns.Addresses[0], Protocol: schema.UDP, Port: dnsPort})
}

func (p packet) podEndpoint(server *pod, number uint16) endpoint {
	if server.HostNetwork {
		e := p.hostEndpoint(server.node, false, number)
		e.pod = server
		return e
	}
	return endpoint{pod: server, address: p.podAddress(server, p.family), port: number}
}

// hostEndpoint returns a port of a node. The members of a mesh reach each other's hosts through the tunnels.
func (p packet) hostEndpoint(host *node, isInner bool, number uint16) endpoint {
	e := endpoint{host: host, address: underlayAddress(host, p.family), port: number}
	if isInner || p.config.Cluster.InnerGossip(host.name).IsValid() && p.at != nil && p.at != host && !host.isExternal {
		_, e.address = p.innerAddresses(host, p.family)
		e.isInner = true
	}
	return e
}

func (p packet) addressEndpoint(at netip.AddrPort) endpoint {
	if server := p.ownerIndex().pods[at.Addr()]; server != nil {
		return p.podEndpoint(server, at.Port())
	}

	e := endpoint{host: p.ownerIndex().nodes[at.Addr()], address: exactly(at.Addr()), port: at.Port()}
	e.isInner = view.Owns(p.config.Cluster.PodCIDRs, at.Addr())
	return e
}

// isInPodRanges reports whether the overlay leads to an endpoint.
func (e endpoint) isInPodRanges() bool { return e.isInner || e.pod != nil && e.host == nil }

func (p packet) serverOf(e endpoint) Server {
	s := Server{Protocol: p.protocol, Port: e.port}
	switch {
	case e.host != nil:
		s.Node = e.host.name
	case e.pod != nil:
		s.Pod = e.pod.Meta.Name
	default:
		s.Address = e.address.exact()
	}
	return s
}
