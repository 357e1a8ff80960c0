package reach

import (
	"cmp"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// send follows a packet whose destination the node of its sender has not translated.
func (p packet) send(e endpoint) Answer {
	p = p.dials(e.address, e.port)

	switch {
	case len(e.address) == 0 || len(p.from.address) == 0:
		return p.stop(result(api.Fails, Missing, "pods have no %s addresses", p.family))
	case p.at == nil && e.host == nil && e.isInPodRanges(): // the guard of the pod ranges leaves out the host's own addresses
		p.Server = p.serverOf(e)
		return p.enter(func(p packet) Answer { return p.meets(p.checkRouted(e)).deliver(e) })
	case e.host != nil && (p.at == nil || p.at == e.host):
		return p.arrive(e)
	}
	return p.deliver(e)
}

// enter follows a packet that an outside host routes to the pod or service ranges. It may use any node as its router.
func (p packet) enter(next func(packet) Answer) Answer {
	cluster := p.config.Cluster
	if cluster.Masquerade.Enabled {
		if p.isIn(p.from.address, slices.Concat(cluster.ClientCIDRs, cluster.Masquerade.Exclude)) != api.Passes {
			c := result(api.Fails, Guard, "%s is outside of the cluster, and not in its clientCIDRs (%s)", p.from, cluster.Place)
			return p.stop(c)
		}
		p = p.meets(result(api.Passes, NoCause, "the Cluster lets %s route to pods (%s)", p.from, cluster.Place))
	} else {
		p = p.meets(result(api.Passes, NoCause, "without masquerading, the Cluster lets all hosts route to pods (%s)", cluster.Place))
	}
	return p.atAnyNode("the node through which the client routes", next)
}

// checkRouted stops an outside client that routes to a pod of another node, unless the Cluster lists it. A node translates
// only the addresses of listed clients, and the tunnel admits only senders in the pod ranges.
func (p packet) checkRouted(e endpoint) check {
	cluster := p.config.Cluster
	isListed := p.isIn(p.from.address, slices.Concat(cluster.ClientCIDRs, cluster.Masquerade.Exclude)) == api.Passes
	if isListed || e.pod == nil || e.pod.node == nil || e.pod.node == p.at || p.strangerInTunnel() == api.Passes {
		return pass
	}

	return result(p.strangerInTunnel(), Guard, "%s is not in clientCIDRs, so it reaches only the pods of the node that it routes through (%s)",
		p.from, cluster.Place)
}

// strangerInTunnel returns the verdict on a packet for a pod of another node, if its source is outside of the pod ranges.
func (n *Network) strangerInTunnel() api.Verdict {
	switch overlay := n.config.Cluster.Overlay; {
	case overlay.Backend == schema.BackendHostGW || overlay.Backend == schema.BackendNone:
		return api.Passes
	case overlay.DirectRouting: // nodes on one link use no tunnel
		return api.Unknown
	}
	return api.Fails
}

// atAnyNode follows a packet from each node that may get it.
func (p packet) atAnyNode(circumstance string, next func(packet) Answer) Answer {
	hosts := p.managedNodes()
	if p.via != nil {
		hosts = []*node{p.via}
	}

	cases := lists.Map(hosts, func(host *node) Answer {
		p.at = host
		return next(p.visitsDialed())
	})
	if len(cases) == 0 {
		return p.stop(result(api.Fails, Missing, "the cluster has no node"))
	}

	if !agree(cases) {
		for i, ways := range cases {
			for j := range ways {
				ways[j].entry = hosts[i].name
			}
		}
	}
	return either(circumstance, cases...)
}

// deliver follows a packet from the node that has it to an endpoint.
func (p packet) deliver(e endpoint) Answer {
	p = p.dials(e.address, e.port) // a proxy dials its endpoints itself
	p.Server = p.serverOf(e)

	if client := p.from.pod; client != nil && p.isFresh {
		if e.pod == client && !client.isStandIn() {
			p.seen = p.hairpinSender()
			return Answer{p.meets(p.checkListener(e)).Way} // a pod always reaches itself
		}
		if client.IsClient() && (e.pod == nil || e.host != nil) {
			return p.stop(result(api.Fails, Guard, "%s is a WireGuard client, which reaches only pods and DNS", client.Meta.Name))
		}
		p = p.meetsPolicy(policy.Egress, client, e.asPeer(), e.port)
	}

	switch {
	case e.host != nil && e.host == p.at:
		return p.reachHost(e)
	case e.host != nil:
		return p.leave(e).arrive(e)
	case e.pod != nil && e.pod.node == nil && !(p.from.pod != nil && p.isFresh):
		return either("the node of "+e.pod.Meta.Name.String(), p.reachPod(e), p.leave(e).reachPod(e))
	case e.pod != nil && e.pod.node != p.at:
		return p.leave(e).reachPod(e)
	case e.pod != nil:
		return p.reachPod(e)
	}
	return p.reachOther(e)
}

// hairpinSender returns the sender that a pod sees if it connects to itself. Through a frontend, that is its node.
func (p packet) hairpinSender() sender {
	if p.translations == 0 {
		return p.from
	}

	_, gateway := p.innerAddresses(p.at, p.family)
	return sender{node: p.at, isInner: true, address: gateway}
}

// leave returns the packet as the next node gets it. A pod keeps its address within the pod ranges. All others get one
// of this node, so that the replies come back to it.
func (p packet) leave(e endpoint) packet {
	isOwn, host := p.isFresh, p.at
	p.isFresh = false

	tunnel, gateway := p.innerAddresses(host, p.family)
	underlay := underlayAddress(host, p.family)
	from := sender{node: host, isInner: true, replaces: !isOwn || p.from.pod != nil, address: tunnel}

	// A host sends to the service range from the gateway of its pods, which is masqueraded like them.
	isFromGateway := isOwn && p.from.pod == nil && p.translations > 0 && (!p.keepsSource || p.from.isInner)

	switch overlay := p.config.Cluster.Overlay; {
	case isOwn && p.from.pod != nil && (e.isInPodRanges() || !p.masquerades(p.from.address, p.from.pod.Subnet, e)):
		return p
	case isFromGateway && !e.isInPodRanges() && !p.masquerades(gateway, "", e):
		from.address = gateway
	case !e.isInPodRanges():
		from.isInner, from.address = false, underlay
	case !isOwn:
	case p.translations > 0: // the route to the service range has chosen the source
		from.address = slices.Compact(slices.Concat(tunnel, gateway))
	case overlay.Backend == schema.BackendNone:
		from.isInner, from.address = false, underlay
	case overlay.Backend == schema.BackendHostGW:
		from.address = gateway
	case overlay.DirectRouting:
		from.address = slices.Compact(slices.Concat(tunnel, gateway))
	}

	p.from = from
	return p
}

// masquerades reports whether a source in the pod ranges has the address of its node at an endpoint outside of them.
// subnet names the Subnet of the source, if that is known.
func (p packet) masquerades(source address, subnet string, e endpoint) bool {
	settings := p.config.Cluster.Masquerade
	isOn := settings.Enabled
	for _, s := range p.config.Subnets {
		if s.Meta.Name.Name == subnet || p.isIn(source, s.CIDRs) == api.Passes {
			isOn = s.Masquerade
		}
	}
	return isOn && p.isIn(e.address, settings.Exclude) != api.Passes
}

// arrive follows a packet to a port of a node, which may be a frontend.
func (p packet) arrive(e endpoint) Answer {
	isLocal := p.isFresh && p.at == e.host
	p = p.visits(e.host, e)
	p.at, p.keepsSource = e.host, isLocal && !e.isInner

	switch {
	case e.host.hasFailed:
		return p.stop(result(api.Fails, Missing, "node %s is down", e.host.name))
	case e.host.isExternal:
		p.Server = p.serverOf(e)
		return p.stop(result(api.Unknown, Elsewhere, "%s is an external node, whose rules Poplin does not know", e.host.name))
	}

	if !isLocal {
		p = p.meets(p.checkFirewall(e.host, p.arrival(e))).meets(p.checkReplies(e))
	}
	if answer := p.nodeFrontend(e); answer != nil {
		return answer
	}
	if isLocal {
		return p.deliver(e)
	}
	return p.reachHost(e)
}

// checkReplies stops a source in the pod ranges at the underlay address of another node. The replies take the tunnel,
// which admits only senders in the pod ranges.
func (p packet) checkReplies(e endpoint) check {
	if p.from.pod == nil && !p.from.isInner || e.isInner || p.strangerInTunnel() == api.Passes {
		return pass
	}

	c := result(p.strangerInTunnel(), Guard, "%s is not masqueraded, so the replies of %s take the tunnel, which drops them (%s)",
		p.from, e.host.name, p.config.Cluster.Place)
	return c.withRemedy("let spec.masquerade of the Cluster apply to the addresses of nodes")
}

// reachHost ends the way at a program of the host that has the packet.
func (p packet) reachHost(e endpoint) Answer {
	p.Server, p.seen = p.serverOf(e), p.from
	if p.isFresh && p.from.pod != nil && p.translations == 0 {
		p = p.meets(p.checkFirewall(e.host, p.arrival(e)))
	}
	p = p.meets(p.checkOwnPorts(e.port))

	// A pod in a new namespace has no policy, and the firewall takes it for its node.
	isOwnHost := p.isFresh && p.from.pod == nil
	p.IsUnstoppable = isOwnHost || p.isFuture && (p.isFresh || p.from.pod == nil && p.translations == 0)
	return p.stop(p.checkListener(e))
}

// reachPod ends the way at a pod, on the pod's node.
func (p packet) reachPod(e endpoint) Answer {
	p = p.visits(e.pod.node, e)
	if host := e.pod.node; host != nil && host.hasFailed {
		return p.stop(result(api.Fails, Missing, "node %s of %s is down", host.name, e.pod.Meta.Name))
	}

	if p.isFresh && p.from.pod == nil {
		if p.IsUnstoppable = true; !p.keepsSource {
			_, p.from.address = p.innerAddresses(p.at, p.family)
			p.from.isInner = true
		}
		if len(p.policiesOf(e.pod, policy.Ingress)) > 0 {
			p = p.meets(result(api.Passes, NoCause, "a node always reaches its own pods"))
		}
	} else {
		p = p.meetsPolicy(policy.Ingress, e.pod, p.from.asPeer(), e.port)
	}

	p.seen = p.from
	return p.stop(p.checkListener(e))
}

// reachOther ends the way at an address that is neither that of a known pod nor that of a node.
func (p packet) reachOther(e endpoint) Answer {
	a := e.address.exact()
	host := cmp.Or(e.gateway, p.subnetOwner(a))
	p = p.visitsOther(host, e)
	p.seen = p.from

	switch {
	case host != nil && host.hasFailed:
		return p.stop(result(api.Fails, Missing, "node %s is down", host.name))
	case !e.isInner:
		p.IsUnstoppable = p.translations == 0 && (p.from.pod == nil || p.isFuture)
		return p.stop(result(api.Passes, NoCause, "%s is outside of the cluster, and may have rules of its own", a))
	case host != nil && host.isExternal:
		return p.stop(result(api.Unknown, Elsewhere, "%s is behind the external node %s", a, host.name))
	case p.isFresh && p.from.pod == nil && (host == nil || host == p.at):
	case p.config.PolicyMode() == schema.PolicyEnforce && p.rules.Closes(policy.Ingress):
		return p.stop(result(api.Fails, Guard, "no pod is known at %s, and such addresses are closed while a policy isolates pods", a))
	}

	if p.translations > 0 {
		return Answer{p.Way}
	}
	return p.stop(result(api.Unknown, Elsewhere, "no pod is known at %s", a))
}
