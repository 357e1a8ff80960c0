package access

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Guest is an endpoint of an EndpointSlice that lies in a pod subnet but is no pod, such as a virtual machine on the pods' bridge.
// No policy can select it, and nodes close it in each direction in which any policy isolates a pod.
type Guest struct {
	Service schema.Name
	Address netip.Addr
}

// Guests returns the guests that the Services of a revision use.
func Guests(r Revision) []Guest {
	c := r.Config

	var out []Guest
	for _, slice := range c.Slices {
		for _, e := range slice.Endpoints {
			g := Guest{schema.Name{Namespace: slice.Namespace, Name: slice.Service}, e.Address}
			if e.MayServe() && isForPods(c, e.Address) && usesSlices(c, g.Service) {
				out = append(out, g)
			}
		}
	}
	if len(out) == 0 {
		return nil
	}

	isPod := map[netip.Addr]bool{}
	for _, p := range c.Pods {
		for _, a := range slices.Concat(p.StaticIPs, r.Addresses[p.Meta.Name]) {
			isPod[a] = true
		}
	}

	seen := map[Guest]bool{}
	return slices.DeleteFunc(out, func(g Guest) bool {
		isRepeated := seen[g]
		seen[g] = true
		return isRepeated || isPod[g.Address]
	})
}

func usesSlices(c *schema.Config, service schema.Name) bool {
	byName := func(s *schema.Service, name schema.Name) int { return s.Meta.Name.Compare(name) }
	i, found := slices.BinarySearchFunc(c.Services, service, byName)
	return found && len(c.Services[i].Selector) == 0
}

// isForPods reports whether an address is in a subnet of a node that Poplin manages, and is not the node's own.
func isForPods(c *schema.Config, a netip.Addr) bool {
	isFirstOf := func(bits int) bool { return a == netip.PrefixFrom(a, bits).Masked().Addr().Next() }
	isDockerGateway := func(bits int) bool { return c.Cluster.DockerHas(c.Cluster.DockerBridge) && isFirstOf(bits+1) }

	for _, s := range c.Subnets {
		if i := slices.IndexFunc(s.CIDRs, func(p netip.Prefix) bool { return p.Contains(a) }); i >= 0 {
			node := c.Node(s.Node)
			return (node == nil || !node.External) && !slices.Contains(s.Gateways, a) && !isDockerGateway(s.CIDRs[i].Bits())
		}
	}

	bits := c.Cluster.SubnetLength.IPv6
	if a.Is4() {
		bits = c.Cluster.SubnetLength.IPv4
	}
	return view.Owns(c.Cluster.PodCIDRs, a) && !isFirstOf(bits) && !isDockerGateway(bits)
}

// compareGuests finds the guests that policies begin to cut off.
func (c *comparison) compareGuests(before, after Revision) []Change {
	const remedy = "; move it out of the pod subnets"
	closesNow := func(d policy.Direction) bool { return c.after.rules.Closes(d) && !c.before.rules.Closes(d) }

	var out []Change
	former := Guests(before)
	for _, g := range Guests(after) {
		const lead = "the endpoint %s of %s is no pod, so "
		isNew := !slices.Contains(former, g)

		switch {
		case closesNow(policy.Ingress), isNew && c.after.rules.Closes(policy.Ingress):
			change := c.sentence(Isolation, lead+"nothing reaches it while any policy isolates ingress"+remedy, g.Address, g.Service)
			change.IsHarmful = !c.audit && usesSlices(before.Config, g.Service)
			out = append(out, change)
		case closesNow(policy.Egress):
			change := c.sentence(Isolation, lead+"it can open no connection while any policy isolates egress"+remedy, g.Address, g.Service)
			change.IsHarmful = !c.audit && !isNew
			out = append(out, change)
		}
	}
	return out
}
