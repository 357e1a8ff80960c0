package planner

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// addPolicies adds the elements that enforce NetworkPolicy to a result.
func addPolicies(result *Result, in Inputs, compiler *policy.Compiler) {
	c := in.Revision.Config
	input := policy.Input{
		Config: c, Revision: in.Revision.ID, View: result.View, Addresses: result.PodAddresses, Resolvers: result.Nameservers(c.Cluster),
		NoGossipYet: in.Gossip && !in.Members.Joined, Observed: in.Observed,
	}

	for _, s := range result.Subnets {
		input.Subnets = append(input.Subnets, s.Prefixes...)
	}
	for _, p := range slices.Concat(c.Cluster.PodCIDRs, c.Cluster.ServiceCIDRs) {
		if f := schema.FamilyOf(p.Addr()); !slices.Contains(input.Families, f) {
			input.Families = append(input.Families, f)
		}
	}

	compiled := compiler.Compile(input)
	result.State = result.State.Replace(nil, compiled.Groups)
	result.Problems = append(result.Problems, compiled.Problems...)
}

// maxReleased limits Result.Released. Earlier addresses count as never used.
const maxReleased = 1024

// usedAddresses returns the addresses that new pods should avoid, the longest unused first. Other nodes
// give a reused address the rights of its last pod until gossip arrives. Without policies there are none.
func usedAddresses(in Inputs) []netip.Addr {
	if len(in.Revision.Config.Policies) == 0 {
		return nil
	}

	current := slices.Concat(slices.Collect(maps.Values(in.PodAddresses))...)
	slices.SortFunc(current, netip.Addr.Compare)
	return slices.Concat(in.Released, current)
}

// released returns the used addresses that no pod has.
func released(used []netip.Addr, assigned map[schema.Name][]netip.Addr) []netip.Addr {
	if len(used) == 0 {
		return nil
	}

	skip := map[netip.Addr]bool{}
	for _, addresses := range assigned {
		for _, a := range addresses {
			skip[a] = true
		}
	}

	var out []netip.Addr
	for _, a := range used {
		if !skip[a] {
			skip[a] = true
			out = append(out, a)
		}
	}
	return out[max(0, len(out)-maxReleased):]
}

// Nameservers returns the addresses at which pods reach this node's DNS server. They use a gateway if the
// cluster has no DNS address of their family.
func (r Result) Nameservers(c *schema.Cluster) []netip.Addr {
	if !c.DNS.Enabled {
		return nil
	}

	out := slices.Concat(c.DNS.Addresses, r.View.Self.FormerDNS)
	for _, s := range r.Subnets {
		out = append(out, s.Gateways...)
	}
	return out
}
