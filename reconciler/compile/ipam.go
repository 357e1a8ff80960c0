package compile

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Assign gives each pod of a node an address for each family of its subnet. Pods in the host's
// network get none. A pod keeps its previous addresses while they are in a subnet of the node,
// even if the subnet gains or loses a family. Missing addresses are the lowest free ones.
// Assign reports pods for which no address is free, and clients whose address a running pod has.
// It uses the addresses in released only if no other is free, and then in their order.
func Assign(
	c *schema.Config, node string, subnets []Subnet, before map[schema.Name][]netip.Addr, released []netip.Addr,
) (map[schema.Name][]netip.Addr, []record.Problem) {
	subnets = slices.DeleteFunc(slices.Clone(subnets), func(s Subnet) bool { return s.Docker })
	a := assigner{
		subnets: subnets, taken: map[netip.Addr]bool{}, released: released,
		assigned: map[schema.Name][]netip.Addr{}, keptSubnets: map[schema.Name]Subnet{},
	}
	pods := slices.DeleteFunc(slices.Clone(c.PodsOn(node)), func(p *schema.Pod) bool { return p.HostNetwork })
	pods = a.withoutBlockedClients(pods, before)
	for _, p := range pods {
		for _, ip := range p.StaticIPs {
			a.taken[ip] = true
		}
	}
	for _, p := range pods {
		a.keepAddresses(p, before[p.Meta.Name])
	}
	for _, p := range pods {
		a.fillMissing(p)
	}
	return a.assigned, a.problems
}

type assigner struct {
	subnets     []Subnet
	taken       map[netip.Addr]bool
	released    []netip.Addr
	assigned    map[schema.Name][]netip.Addr
	keptSubnets map[schema.Name]Subnet // of pods that kept an address
	problems    []record.Problem
}

// candidates returns the subnets that a pod may be in.
func (a *assigner) candidates(p *schema.Pod) []Subnet {
	if subnet, ok := a.keptSubnets[p.Meta.Name]; ok {
		return []Subnet{subnet}
	}
	if p.Subnet == "" {
		return a.subnets
	}
	return slices.DeleteFunc(slices.Clone(a.subnets), func(s Subnet) bool { return s.Name != p.Subnet })
}

// keepAddresses gives a pod its static addresses, or its previous addresses that are in
// subnets of the node: one of each family.
func (a *assigner) keepAddresses(p *schema.Pod, before []netip.Addr) {
	if len(p.StaticIPs) > 0 {
		a.assigned[p.Meta.Name] = p.StaticIPs
		return
	}
	var kept []netip.Addr
	for _, s := range a.candidates(p) {
		for _, ip := range before {
			if a.taken[ip] || !s.Assignable(ip) || slices.ContainsFunc(kept, sameFamily(ip)) {
				continue
			}
			if len(kept) == 0 {
				a.keptSubnets[p.Meta.Name] = s
			}
			kept = append(kept, ip)
		}
	}
	if len(kept) > 0 {
		a.assign(p, kept)
	}
}

func sameFamily(a netip.Addr) func(netip.Addr) bool {
	return func(b netip.Addr) bool { return a.Is4() == b.Is4() }
}

// fillMissing gives a pod the lowest free address of each family for which it has none.
func (a *assigner) fillMissing(p *schema.Pod) {
	if len(p.StaticIPs) > 0 {
		return
	}
	have, candidates := a.assigned[p.Meta.Name], a.candidates(p)
	if len(have) == 0 {
		candidates = slices.DeleteFunc(slices.Clone(candidates), func(s Subnet) bool { return s.Former })
	}
	for _, s := range candidates {
		if all, ok := a.completeAddresses(s, have); ok {
			a.assign(p, all)
			return
		}
	}
	if len(a.subnets) > 0 {
		a.problems = append(a.problems, missingAddress(p, have, candidates))
	}
}

// missingAddress describes why a pod with the addresses have gets no other from
// candidates.
func missingAddress(p *schema.Pod, have []netip.Addr, candidates []Subnet) record.Problem {
	missing := "address"
	if len(have) > 0 {
		missing = "IPv4 address"
		if have[0].Is4() {
			missing = "IPv6 address"
		}
	}

	subject := "pod " + p.Meta.Name.String()
	what := fmt.Sprintf("%s has no %s: ", subject, missing)

	switch {
	case len(candidates) > 0:
		return record.Problem{
			Code: "pod-subnets-full", Subject: subject,
			What:   what + "the subnets of its node are full",
			Remedy: fullSubnetRemedy(p, have),
		}.WithSeverity()
	case p.Subnet != "":
		return record.Problem{
			Code: "pod-subnet-missing", Subject: subject,
			What:   what + "its node does not have the Subnet " + p.Subnet,
			Remedy: "pin that Subnet to the node, or set another one in the pod's annotation poplin/subnet",
		}
	}
	return record.Problem{
		Code: "pod-subnet-pending", Subject: subject,
		What:   what + "its node has no subnet in the current pod ranges yet",
		Remedy: "wait until `poplin status` shows one",
	}
}

// fullSubnetRemedy says how to find an address for a pod. A further Subnet alone does not help a pod that names its
// Subnet, or one that stays in its subnet because it has an address of the other family.
func fullSubnetRemedy(p *schema.Pod, have []netip.Addr) string {
	switch {
	case p.Subnet != "":
		return "remove other pods from the Subnet " + p.Subnet + ", or set another one in the pod's annotation poplin/subnet"
	case len(have) > 0:
		return "pin another Subnet to the node, then remove the pod and add it again; or move the pod to another node"
	}
	return "pin another Subnet to the node, or move the pod to another node"
}

func (a *assigner) assign(p *schema.Pod, addresses []netip.Addr) {
	a.assigned[p.Meta.Name] = addresses
	for _, ip := range addresses {
		a.taken[ip] = true
	}
}

// completeAddresses returns an address of each family of a subnet: the one that the pod has,
// or else the lowest free one. It returns false if a prefix is full.
func (a *assigner) completeAddresses(s Subnet, have []netip.Addr) ([]netip.Addr, bool) {
	var out []netip.Addr
	for _, p := range s.Prefixes {
		if i := slices.IndexFunc(have, sameFamily(p.Addr())); i >= 0 {
			out = append(out, have[i])
			continue
		}
		ip, ok := a.nextFree(s, p)
		if !ok {
			return nil, false
		}
		out = append(out, ip)
	}
	return out, true
}

// nextFree returns the address of a prefix that has been free for the longest time.
func (a *assigner) nextFree(s Subnet, p netip.Prefix) (netip.Addr, bool) {
	if ip, ok := a.lowestFree(s, p); ok {
		return ip, true
	}

	for _, ip := range a.released {
		if p.Contains(ip) && !a.taken[ip] && s.Assignable(ip) {
			return ip, true
		}
	}
	return netip.Addr{}, false
}

// lowestFree returns the lowest free address in a prefix of a subnet that was not released. It skips
// reserved ranges as a whole, because IPv6 ranges can be too large for a loop.
func (a *assigner) lowestFree(s Subnet, p netip.Prefix) (netip.Addr, bool) {
	released := make(map[netip.Addr]bool, len(a.released))
	for _, ip := range a.released {
		released[ip] = true
	}

	ip := p.Masked().Addr().Next()
	for p.Contains(ip) && (a.taken[ip] || released[ip] || !s.Assignable(ip)) {
		if i := slices.IndexFunc(s.Reserved, func(r schema.AddrRange) bool { return r.Contains(ip) }); i >= 0 {
			ip = s.Reserved[i].Last
		}
		ip = ip.Next()
	}
	return ip, p.Contains(ip)
}

// Assignable reports whether a pod may have an address of the subnet. The network address, the
// broadcast address, gateways and reserved addresses are excluded.
func (s Subnet) Assignable(ip netip.Addr) bool {
	for i, p := range s.Prefixes {
		if !p.Contains(ip) {
			continue
		}
		last := ip.Is4() && !p.Contains(ip.Next()) && p.Bits() < 31
		return ip != p.Masked().Addr() && !last && ip != s.Gateways[i] &&
			!slices.ContainsFunc(s.Reserved, func(r schema.AddrRange) bool { return r.Contains(ip) })
	}
	return false
}
