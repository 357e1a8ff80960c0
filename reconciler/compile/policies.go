package compile

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Isolates reports whether a revision has a policy that isolates pods. Only then can anything bypass one.
func Isolates(c *schema.Config) bool {
	return slices.ContainsFunc(c.Policies, func(p *schema.NetworkPolicy) bool { return p.Ingress.Isolates || p.Egress.Isolates })
}

// policyGroups returns the groups that enforce NetworkPolicy: the grants, and what closes the ways around them.
func (c *Compiler) policyGroups(b *builder) ([]*reconciler.Group, []record.Problem) {
	in := policy.Input{
		Config: b.Config, Revision: b.Revision, View: b.View, Addresses: b.Host.PodAddresses, Families: b.families,
		Resolvers: Nameservers(b.cluster, b.View.Self, b.subnets), NoGossipYet: b.NoGossipYet, Observed: b.Observed,
		Forwards: b.forwards,
	}
	for _, s := range b.subnets {
		in.Subnets = append(in.Subnets, s.Prefixes...)
	}

	grants := c.policies.Compile(in)
	ports, problems := closeBypasses(b, c.state.Group(TablesGroup))
	if ports != nil { // adding even a nil group copies the list of all groups
		grants.Groups = append(grants.Groups, ports)
	}
	return grants.Groups, append(grants.Problems, problems...)
}

// Nameservers returns the addresses at which pods reach the DNS server of a node. They use a gateway if the
// cluster has no DNS address of their family.
func Nameservers(c *schema.Cluster, self view.Self, subnets []Subnet) []netip.Addr {
	if !c.DNS.Enabled {
		return nil
	}

	out := slices.Concat(c.DNS.Addresses, self.FormerDNS)
	for _, s := range subnets {
		out = append(out, s.Gateways...)
	}
	return out
}
