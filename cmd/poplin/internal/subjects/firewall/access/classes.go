package access

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// HostKeys returns a key for each of some nodes. Two nodes with the same key have the same grants as an AssumedHost, except for the names
// and places of the pods with host ports. So a plan need not compile the rules of each node.
//
// HostKeys must know all that Compile reads about one node. The key ignores which peers may use a restricted SSH: see NamesPeer.
func HostKeys(c *schema.Config, names []string) map[string]string {
	slicesAt := map[netip.Addr][]int{}
	for i, s := range c.Slices {
		for _, e := range s.Endpoints {
			slicesAt[e.Address] = append(slicesAt[e.Address], i)
		}
	}

	keys := map[string]string{}
	for _, name := range names {
		document := lists.Search(c.Nodes, schema.Name{Name: name})
		n := cmp.Or(document, &schema.Node{})
		own := n.Firewall

		key := fmt.Append(nil, document != nil, own.Mode, own.Restrict, own.Allow, n.Advertise.Port(), c.HasClients(name))
		if c.Cluster.InnerGossip(name).IsValid() {
			key = fmt.Appendf(key, "%q", n.Labels[schema.ZoneLabel])
		}

		for _, a := range append(slices.Clip(n.Addresses), n.Advertise.Addr()) {
			key = fmt.Append(key, slicesAt[a])
		}

		for _, pod := range c.PodsOn(name) {
			if pod.Engine == "" && len(pod.HostPorts) > 0 {
				key = fmt.Append(key, pod.HostPorts)
			}
			if pod.HostNetwork {
				services := lists.Map(selecting(c, pod), func(s *schema.Service) schema.Name { return s.Meta.Name })
				key = fmt.Append(key, pod.Ports, services)
			}
		}
		keys[name] = string(key)
	}
	return keys
}

// NamesPeer reports whether an entry of the Cluster may name the address that one host has in its subnet. A restricted SSH
// admits that address on all hosts but one, so the entry does not open the same on all hosts.
func NamesPeer(c *schema.Config) bool {
	ranges := slices.Clone(c.Cluster.InnerRanges())
	for _, s := range c.Subnets {
		ranges = append(ranges, s.CIDRs...)
	}
	ranges = schema.Outermost(ranges)

	isPeer := func(p netip.Prefix) bool { return p.Bits() >= p.Addr().BitLen()-1 && view.Owns(ranges, p.Addr()) }
	return slices.ContainsFunc(c.Cluster.Firewall.Allow, func(e schema.FirewallEntry) bool {
		return (len(e.Ports) == 0 || hasPort(e.Ports, schema.TCP, sshPort)) && slices.ContainsFunc(e.From, isPeer)
	})
}
