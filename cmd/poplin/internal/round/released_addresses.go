package round

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// maxReleased limits Result.Released. Earlier addresses count as never used.
const maxReleased = 1024

// usedAddresses returns the addresses that new pods should avoid, the longest unused first. Other nodes
// give a reused address the rights of its last pod until gossip arrives. Without policies there are none.
func usedAddresses(c *schema.Config, released []netip.Addr, assigned map[schema.Name][]netip.Addr) []netip.Addr {
	if len(c.Policies) == 0 {
		return nil
	}

	current := slices.Concat(slices.Collect(maps.Values(assigned))...)
	slices.SortFunc(current, netip.Addr.Compare)
	return slices.Concat(released, current)
}

// released returns those of the formerly used addresses that are not assigned now.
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
