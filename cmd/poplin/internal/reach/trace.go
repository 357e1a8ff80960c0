package reach

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// Hop is a packet as a node gets it, from another host or from a sender of its own.
type Hop struct {
	// Node is "" for a host outside of the cluster.
	Node string
	// Source is not valid if the address is not known.
	Source      netip.Addr
	Destination netip.AddrPort
	Protocol    schema.Protocol
	// IsFirst says that no other node has had the packet. IsSent says that the host itself sends it, and chooses its source.
	IsFirst, IsSent bool
	// Masquerader is the node that has put its address in the place of the client's, or "".
	Masquerader string
}

// PolicyRuling is what the policies of one end say.
type PolicyRuling struct {
	Direction policy.Direction
	Pod       schema.Name
	// Verdict is what the policies would do if they were enforced.
	Verdict        api.Verdict
	Reason, Remedy string
	// Rules are those that allow the packet, or else the policies that isolate the pod.
	Rules []PolicyPlace
}

// PolicyPlace is a policy, or a rule of it.
type PolicyPlace struct {
	Policy *schema.NetworkPolicy
	Place  schema.Place
}

// Trail is the course of a way. That of a request also has the connection from the proxy to its backend.
type Trail struct {
	// Hops ends with the node that stops the packet.
	Hops     []Hop
	Policies []PolicyRuling
}

// Trace is Ask, and also sets the Trail of each way.
func (n *Network) Trace(c Client, t Target) Answer {
	n.isTracing = true
	defer func() { n.isTracing = false }()

	return n.Ask(c, t)
}

// trail returns a copy of the trail to which a packet may append.
func (w Way) trail() *Trail {
	if w.Trail == nil {
		return new(Trail)
	}
	return &Trail{slices.Clip(w.Trail.Hops), slices.Clip(w.Trail.Policies)}
}

// dials notes the destination that the sender has chosen, unless the packet has one already.
func (p packet) dials(to address, number uint16) packet {
	if !p.isTracing || p.dialed != nil {
		return p
	}

	p.dialed = &endpoint{address: to, port: number}
	if p.at == nil {
		return p
	}
	return p.visits(p.at, *p.dialed)
}

// visits notes that a host gets the packet, unless it has it already. host is nil for one outside of the cluster.
func (p packet) visits(host *node, to endpoint) packet {
	if !p.isTracing || p.Verdict == api.Fails || host != nil && host == p.visited {
		return p
	}

	hop := Hop{Destination: netip.AddrPortFrom(to.address.exact(), to.port), Protocol: p.protocol, IsFirst: p.visited == nil}
	hop.IsSent = hop.IsFirst && p.isFresh && p.from.pod == nil
	if host != nil {
		hop.Node = host.name
	}
	if p.from.replaces {
		hop.Masquerader = p.from.node.name
	}
	if n := len(p.from.address); n > 0 { // of the addresses that a host may choose, the last is the usual one
		hop.Source = p.from.address[n-1:].exact()
	}

	p.visited, p.Trail = host, p.trail()
	p.Trail.Hops = append(p.Trail.Hops, hop)
	return p
}

// visitsDialed notes that the node which has the packet gets it from an outside client.
func (p packet) visitsDialed() packet {
	if p.dialed == nil {
		return p
	}
	return p.visits(p.at, *p.dialed)
}

// visitsOther notes where a packet goes whose destination is neither a known pod nor a node.
func (p packet) visitsOther(host *node, e endpoint) packet {
	switch {
	case !p.isTracing || p.at == nil || host == p.at:
		return p
	case e.gateway != nil && e.gateway != p.at: // it gets the packet at the address of a forward
		e.address = nil
	}

	p.Trail = p.leave(e).visits(host, e).Trail
	return p
}

// meetsPolicy applies the policies of one end.
func (p packet) meetsPolicy(d policy.Direction, own *pod, other peer, number uint16) packet {
	at := port{p.protocol, number}
	c := p.checkPolicy(d, own, other, at)

	if p.isTracing && p.config.PolicyMode().Active() && len(p.config.Policies) > 0 {
		p.Trail = p.trail()
		p.Trail.Policies = append(p.Trail.Policies, question{p.Network, d, own, other, at}.ruling(c))
	}
	return p.meets(c)
}

// ruling describes the result of checkPolicy.
func (q question) ruling(c check) PolicyRuling {
	r := PolicyRuling{Direction: q.direction, Pod: q.own.Meta.Name, Verdict: c.verdict, Reason: "no policy isolates it"}
	if c.words == nil {
		return r
	}

	r.Reason, r.Remedy = c.words()
	for _, g := range q.allGrants(true) {
		if rule := (PolicyPlace{g.Policy, g.Rule.Place}); !slices.Contains(r.Rules, rule) {
			r.Rules = append(r.Rules, rule)
		}
	}
	if len(r.Rules) > 0 && !q.own.LabelsPending {
		return r
	}

	r.Verdict, r.Rules = api.Fails, nil
	r.Reason, r.Remedy = q.denial()
	for _, p := range q.policiesOf(q.own, q.direction) {
		r.Rules = append(r.Rules, PolicyPlace{p, p.Place})
	}
	return r
}
