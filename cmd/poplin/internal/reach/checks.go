package reach

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Firewalls returns the firewall of a node. This package cannot import that subject, so programs pass subjects.Firewalls.
type Firewalls func(c *schema.Config, h Host) Filter

// Host is what the cluster knows about a node.
type Host struct {
	Name      string
	Addresses []netip.Addr
}

// Filter is the firewall of one host.
type Filter interface {
	// IsOn reports whether the firewall checks any packet.
	IsOn() bool
	// Ranges returns the ranges of senders that it tells apart at a port.
	Ranges(schema.Protocol, uint16) []netip.Prefix
	// Check returns its verdict on a packet.
	Check(Arrival) Ruling
}

// Arrival is a packet for a port of a host.
type Arrival struct {
	Link Link
	// Source is one of the addresses that the sender may have. IsNode says that it is that of a node.
	Source netip.Addr
	IsNode bool

	Protocol schema.Protocol
	// Destination has no valid address if that is not known.
	Destination netip.AddrPort
}

// Link is the kind of link on which a packet arrives.
type Link int

// The kinds of links.
const (
	Uplink Link = iota
	Tunnel
	PodBridge
)

// Ruling is the verdict of a Filter. Reason may be "" if the packet passes unchecked.
type Ruling struct {
	Verdict        api.Verdict
	Reason, Remedy string
}

// arrival is an Arrival whose source may be known only roughly.
type arrival struct {
	Arrival
	from address
}

func (p packet) arrival(e endpoint) arrival {
	a := arrival{from: p.from.address}
	a.IsNode, a.Protocol = p.from.node != nil && p.from.pod == nil, p.protocol
	a.Destination = netip.AddrPortFrom(e.address.exact(), e.port)

	switch {
	case p.isFresh:
		a.Link = PodBridge
	case e.isInner && p.from.node != nil:
		a.Link = Tunnel
	}
	return a
}

// filterOf returns the firewall of a node.
func (n *Network) filterOf(host *node) Filter {
	if host.filter == nil {
		host.filter = n.firewalls(n.config, Host{host.name, host.addresses})
	}
	return host.filter
}

// checkFirewall asks the firewall of a host.
func (n *Network) checkFirewall(host *node, a arrival) check {
	filter := n.filterOf(host)
	if !filter.IsOn() {
		return pass
	}

	var worst Ruling
	ranges := func() []netip.Prefix { return filter.Ranges(a.Protocol, a.Destination.Port()) }
	verdict := n.test(a.from, ranges, func(source netip.Addr) bool {
		a.Source = source
		r := filter.Check(a.Arrival)
		if worst.Verdict == "" || worst.Verdict == api.Passes || r.Verdict == api.Unknown {
			worst = r
		}
		return r.Verdict == api.Passes
	})

	switch {
	case verdict == api.Passes && worst.Reason == "":
		return pass
	case worst.Verdict == api.Unknown:
		verdict = api.Unknown
	case verdict == api.Unknown:
		worst.Reason, worst.Remedy = "admits some of the addresses that the client may have", roughRemedy
	}

	c := result(verdict, Firewall, "the firewall of %s %s", host.name, worst.Reason).withRemedy(worst.Remedy)
	c.stopsIn = func(other *Network) bool {
		same := other.node(host.name)
		return same == nil || other.checkFirewall(same, a).verdict != api.Passes
	}
	return c
}

// roughRemedy says how to make the addresses of clients known.
const roughRemedy = "to make that known, give Nodes their addresses, pin their subnets with Subnet documents, " +
	"or give the pod the annotation poplin/ip"

// checkOwnPorts applies the guards of the ports on which nodes talk to each other. Pods reach neither gossip nor a tunnel
// without keys, and outside hosts do not reach such a tunnel. The guards do not apply to a Service that leads there.
func (p packet) checkOwnPorts(number uint16) check {
	c := p.config.Cluster
	isGossip := number == c.Gossip.Port && (p.protocol == schema.TCP || p.protocol == schema.UDP)
	hasNoKeys := c.Overlay.Backend == schema.BackendUDP || c.Overlay.Backend == schema.BackendVXLAN
	isTunnel := number == c.Overlay.Port && p.protocol == schema.UDP && hasNoKeys

	isPod := p.from.pod != nil || p.from.replaces
	if p.translations == 0 && ((isGossip || isTunnel) && isPod || isTunnel && p.from.node == nil) {
		return result(api.Fails, Guard, "port %d of nodes is for nodes only", number)
	}
	return pass
}

// checkSourceRanges applies the loadBalancerSourceRanges of a Service.
func (n *Network) checkSourceRanges(s *schema.Service, from sender) check {
	c := result(api.Passes, NoCause, "%s is in the loadBalancerSourceRanges of %s (%s)", from, s.Meta.Name, s.Place)
	switch n.isIn(from.address, s.SourceRanges) {
	case api.Fails:
		c = result(api.Fails, SourceRanges, "%s is not in the loadBalancerSourceRanges of %s (%s)", from, s.Meta.Name, s.Place)
	case api.Unknown:
		c = result(api.Unknown, SourceRanges, "%s may be outside of the loadBalancerSourceRanges of %s (%s)", from, s.Meta.Name, s.Place)
		c = c.withRemedy(roughRemedy)
	}

	c.stopsIn = func(other *Network) bool {
		same := lists.Search(other.config.Services, s.Meta.Name)
		return same != nil && slices.Equal(same.SourceRanges, s.SourceRanges)
	}
	return c
}

// declares reports whether a pod listens on a port, as far as its document tells. Pods need not declare their ports, so
// one that declares none may use any. So may a container.
func (n *Network) declares(p *pod, at port) bool {
	isPort := func(c schema.ContainerPort) bool { return c.Protocol == at.protocol && c.Port == at.number }
	return len(p.Ports) == 0 || p.Engine != "" || p.isStandIn() || !at.protocol.HasPorts() ||
		slices.ContainsFunc(p.Ports, isPort) || n.schemeAt(p, at) != ""
}

// checkListener doubts that a pod listens on a port that it does not declare.
func (p packet) checkListener(e endpoint) check {
	at := port{p.protocol, e.port}
	if e.pod == nil || p.declares(e.pod, at) {
		return pass
	}

	server := e.pod
	return check{verdict: api.Unknown, cause: NotListening, words: func() (string, string) {
		declared := lists.Map(server.Ports, func(c schema.ContainerPort) string { return portText(c.Protocol, c.Port)[1:] })
		return fmt.Sprintf("%s declares no port %s, only %s (%s)", server.Meta.Name, portText(at.protocol, at.number)[1:],
			record.JoinNames(declared), server.Place), "correct the port, or declare it in the Pod"
	}}
}

// checkProbes doubts that a pod becomes ready if a probe asks a port that it does not declare.
func (p packet) checkProbes(s *schema.Service, e endpoint) check {
	if e.pod == nil || !p.assumesReady || s.PublishNotReadyAddresses {
		return pass
	}

	for _, probe := range e.pod.Probes {
		var number uint16
		switch {
		case probe.TCP != nil && !probe.TCP.Host.IsValid():
			number = probe.TCP.Port
		case probe.HTTP != nil && !probe.HTTP.Host.IsValid():
			number = probe.HTTP.Port
		}

		if number != 0 && !p.declares(e.pod, port{schema.TCP, number}) {
			c := result(api.Unknown, DoubtfulProbe, "the readinessProbe of %s asks port %d, which the pod does not declare (%s)",
				e.pod.Meta.Name, number, e.pod.Place)
			return c.withRemedy("correct the port, or declare it in the Pod")
		}
	}
	return pass
}
