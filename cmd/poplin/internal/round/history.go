package round

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
)

// AddressHistory has the automatic addresses that the Pod documents of a node have had, a
// step for each change, the latest last. A pod that the documents have removed or renumbered
// gets its addresses back when they allow that again. A value is never changed.
type AddressHistory map[schema.Name][][]netip.Addr

// Limits of an AddressHistory.
const (
	maxSteps     = 8
	maxKnownPods = 4096 // beyond that, removed pods are forgotten
)

// StepTo returns a history whose last step is current. A return to an earlier step undoes
// the steps after it.
func StepTo(steps [][]netip.Addr, current []netip.Addr) [][]netip.Addr {
	if i := slices.IndexFunc(steps, func(s []netip.Addr) bool { return slices.Equal(s, current) }); i >= 0 {
		return steps[:i+1]
	}
	return append(slices.Clip(steps), current)
}

// isAutomatic reports whether a pod has a document that leaves its addresses to the node.
func isAutomatic(p *schema.Pod) bool {
	return p.Engine == "" && !p.HostNetwork && len(p.StaticIPs) == 0
}

// restore returns the addresses that pods are to keep: the earliest that the documents allow,
// or else those that they have. If another pod has the earlier ones by now, the returned history
// lacks them: a running pod must not be renumbered just because another one ends.
func (h AddressHistory) restore(
	pods []*schema.Pod, subnets []compile.Subnet, have map[schema.Name][]netip.Addr,
) (map[schema.Name][]netip.Addr, AddressHistory) {
	returning := h.findReturning(pods, subnets, have)
	if len(returning) == 0 {
		return have, h
	}

	keep := map[schema.Name][]netip.Addr{}
	maps.Copy(keep, have)
	maps.Copy(keep, returning)

	// A pod that cannot return keeps its addresses, which may block the next one.
	h = maps.Clone(h)
	for name, blocked := findBlocked(pods, keep, returning); blocked; name, blocked = findBlocked(pods, keep, returning) {
		h[name] = slices.DeleteFunc(slices.Clone(h[name]), func(s []netip.Addr) bool { return slices.Equal(s, returning[name]) })
		keep[name] = have[name]
		delete(returning, name)
	}
	return keep, h
}

// findReturning returns the earliest addresses that the documents allow for each pod, unless it has them.
func (h AddressHistory) findReturning(
	pods []*schema.Pod, subnets []compile.Subnet, have map[schema.Name][]netip.Addr,
) map[schema.Name][]netip.Addr {
	static := map[netip.Addr]bool{}
	for _, p := range pods {
		for _, a := range p.StaticIPs {
			static[a] = p.Engine == ""
		}
	}

	out := map[schema.Name][]netip.Addr{}
	for _, p := range pods {
		name := p.Meta.Name
		i := slices.IndexFunc(h[name], func(step []netip.Addr) bool {
			return slices.Equal(step, have[name]) || !slices.ContainsFunc(step, func(a netip.Addr) bool { return static[a] }) &&
				slices.ContainsFunc(subnets, func(s compile.Subnet) bool { return couldAssign(s, p, step) })
		})
		if i >= 0 && isAutomatic(p) && !slices.Equal(h[name][i], have[name]) {
			out[name] = h[name][i]
		}
	}
	return out
}

// couldAssign reports whether a new pod could get exactly these addresses from a subnet.
func couldAssign(s compile.Subnet, p *schema.Pod, addresses []netip.Addr) bool {
	return !s.Former && !s.Docker && (p.Subnet == "" || p.Subnet == s.Name) && len(addresses) == len(s.Prefixes) &&
		!slices.ContainsFunc(addresses, func(a netip.Addr) bool { return !s.Assignable(a) })
}

// findBlocked returns a returning pod that would share an address with another pod.
func findBlocked(pods []*schema.Pod, keep, returning map[schema.Name][]netip.Addr) (_ schema.Name, found bool) {
	users := map[netip.Addr]int{}
	for _, p := range pods {
		addresses := p.StaticIPs
		if len(addresses) == 0 && !p.HostNetwork {
			addresses = keep[p.Meta.Name]
		}
		for _, a := range addresses {
			users[a]++
		}
	}

	for _, p := range pods {
		if slices.ContainsFunc(returning[p.Meta.Name], func(a netip.Addr) bool { return users[a] > 1 }) {
			return p.Meta.Name, true
		}
	}
	return schema.Name{}, false
}

// record returns the history with the addresses that pods were assigned. The history of a pod that
// had none to keep starts again.
func (h AddressHistory) record(pods []*schema.Pod, kept, assigned map[schema.Name][]netip.Addr) AddressHistory {
	changed := AddressHistory{}
	for _, p := range pods {
		name := p.Meta.Name
		steps, now := h[name], assigned[name]
		if len(kept[name]) == 0 {
			steps = nil
		}

		if isAutomatic(p) && len(now) > 0 && (len(steps) == 0 || !slices.Equal(steps[len(steps)-1], now)) {
			steps = StepTo(steps, now)
			changed[name] = steps[max(0, len(steps)-maxSteps):]
		}
	}
	if len(changed) == 0 {
		return h
	}

	for name, steps := range h {
		if changed[name] == nil && (len(h) < maxKnownPods || len(assigned[name]) > 0) {
			changed[name] = steps
		}
	}
	return changed
}
