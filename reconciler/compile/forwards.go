package compile

import (
	"fmt"
	"maps"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// forwardGroups returns a group for each forward of this node, and the chains that these and other groups use.
// A forward is a frontend that masquerades, and that only sources in the subnets of nodes may use. Their hosts have such a source.
func (b *builder) forwardGroups(otherChains map[object.Chain]int) ([]*reconciler.Group, map[object.Chain]int) {
	if len(b.subnets) == 0 || len(b.forwards) == 0 {
		return nil, otherChains
	}

	var groups []*reconciler.Group
	uses := maps.Clone(otherChains)

	for _, forward := range b.forwards {
		family := schema.FamilyOf(forward.At.Addr())
		if forward.Node != b.Host.Node || !b.hasFamily(family) {
			continue
		}

		f := services.Frontend{
			Kind: services.ExternalIP, Family: family, Address: forward.At.Addr(), Protocol: forward.Protocol, Port: forward.At.Port(),
			Endpoints: []services.Endpoint{{Target: forward.Device, Weight: 1}}, Restricted: true,
		}
		for _, p := range schema.Outermost(b.forwardSources[f.Port]) {
			if schema.FamilyOf(p.Addr()) == family {
				f.Sources = append(f.Sources, p)
			}
		}

		name := fmt.Sprintf("forward from %s to %s/%s", forward.At, forward.Device, forward.Protocol)
		compiled := compiledService{group: &reconciler.Group{Name: name, Origin: b.origin(forward.Place)}, slots: newSlots()}
		compiled.addFrontend(f, Slots{})

		for _, chain := range compiled.chains {
			uses[chain]++
		}
		groups = append(groups, compiled.group)
	}
	return groups, uses
}
