package policy

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// withForwards returns the egress of a pod in which each forward is allowed exactly if its device is. This node sees
// only the address and port of the forward, and the node that translates them does not check the pods of others.
func (w *grantWriter) withForwards(a access, pod *schema.Pod) access {
	if len(w.forwards) == 0 || a.anyPeer.IsAll() {
		return a
	}

	var blocks []blockGrant
	forwarded := map[netip.Prefix]Ports{}
	for _, f := range w.forwards {
		at := netip.PrefixFrom(f.At.Addr(), f.At.Addr().BitLen())
		port := onePort(f.Protocol, f.At.Port())
		forwarded[at] = forwarded[at].Union(port)

		permitted := w.rules.Permits(Egress, pod, End{Address: f.Device.Addr()})
		if len(permitted.Intersect(onePort(f.Protocol, f.Device.Port()))) > 0 {
			blocks = append(blocks, blockGrant{&schema.IPBlock{CIDR: at}, port})
		}
	}

	// Only blocks can have exceptions, so they take over the grants for any peer that include a forward.
	for _, ports := range forwarded {
		for _, f := range []schema.Family{schema.IPv4, schema.IPv6} {
			a.blocks = append(a.blocks, blockGrant{&schema.IPBlock{CIDR: netip.PrefixFrom(f.Wildcard(), 0)}, a.anyPeer.Intersect(ports)})
		}
		a.anyPeer = a.anyPeer.Without(ports)
	}

	for _, g := range a.blocks {
		rest := &schema.IPBlock{CIDR: g.block.CIDR, Except: slices.Clone(g.block.Except)}
		for at, ports := range forwarded {
			if g.block.Contains(at.Addr()) {
				rest.Except = append(rest.Except, at)
				blocks = append(blocks, blockGrant{&schema.IPBlock{CIDR: at}, g.ports.Without(ports)})
			}
		}
		blocks = append(blocks, blockGrant{rest, g.ports})
	}

	a.blocks = blocks
	return a
}

func onePort(protocol schema.Protocol, port uint16) Ports {
	return Ports{{protocol, schema.PortRange{First: port, Last: port}}}
}
