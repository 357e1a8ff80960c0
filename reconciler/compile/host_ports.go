package compile

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

// hostPortGroups returns a group for each pod with host ports, and the chains that these groups and
// services use.
func (b *builder) hostPortGroups(serviceChains map[object.Chain]int) ([]*reconciler.Group, map[object.Chain]int) {
	if len(b.subnets) == 0 || len(b.hostPorts) == 0 {
		return nil, serviceChains
	}

	var groups []*reconciler.Group
	uses := maps.Clone(serviceChains)
	for _, ports := range b.hostPorts {
		group := &reconciler.Group{Name: "host ports of pod " + ports.Pod.Meta.Name.String(), Origin: b.origin(ports.Pod.Place)}
		compiled := compiledService{group: group, slots: newSlots()}
		for _, f := range ports.Frontends {
			if b.hasFamily(f.Family) {
				compiled.addFrontend(f, Slots{})
			}
		}

		for _, chain := range compiled.chains {
			uses[chain]++
		}
		groups = append(groups, group)
	}
	return groups, uses
}

// addresses returns the addresses of the host's own links.
func (h Host) addresses() []netip.Addr {
	out := slices.Clone(h.Underlay.Addresses)
	for _, l := range h.HostLinks {
		out = append(out, l.Addresses...)
	}
	return out
}
