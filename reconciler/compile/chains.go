package compile

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// ChainsGroup is the name of the group with all chains and their numbers.
const ChainsGroup = "nftables chains"

// maxPrecreated is the largest number of slots, or ids, for which chains are created in
// advance. Larger services are rare.
const maxPrecreated = 64

// chains returns every chain that services use, and those that they are likely to need
// next: for all numbers of slots up to the next power of two. Creating a chain is slow,
// because its rules refer to a map, and the kernel then checks every element of that map
// (nf_tables_bind_set). With 10,000 services of 10 endpoints, adding an endpoint took 19 ms
// with a new chain and 4 ms without (kernel 6.18).
func (b *builder) chains(uses map[object.Chain]int) *reconciler.Group {
	if len(b.subnets) == 0 {
		return nil
	}
	all := map[object.Chain]bool{}
	for c := range uses {
		all[c] = true
		for _, spare := range precreatedChains(c) {
			all[spare] = true
		}
	}
	g := &reconciler.Group{Name: ChainsGroup, Origin: b.origin(b.cluster.Place)}
	for _, f := range b.families {
		g.Objects = append(g.Objects, chainElement(f, object.ChainRefuse))
	}
	for _, c := range slices.SortedFunc(maps.Keys(all), compareChains) {
		g.Objects = append(g.Objects, c)
		if _, ok := object.NumberOf(c.Name()); ok {
			g.Objects = append(g.Objects, chainElement(c.Family, c.Name()))
		}
	}
	return g
}

// chainElement returns the map element that leads from a chain's number to the chain.
func chainElement(f schema.Family, chain string) object.Element {
	slots, _ := object.NumberOf(chain)
	return object.Element{Family: f, Set: object.SetPicks, Slot: slots, Chain: chain}
}

// precreatedChains returns the chains that a service with chain c needs when the number of
// its endpoints changes.
func precreatedChains(c object.Chain) []object.Chain {
	var out []object.Chain
	if c.Method == object.MethodSticky && c.ID <= maxPrecreated {
		stick := c
		stick.Method, stick.Slots = object.MethodStick, 0
		for stick.ID = range c.ID {
			out = append(out, stick)
		}
	}
	if c.Method == object.MethodHash || c.Slots == 0 || c.Slots > maxPrecreated {
		return out // the number of slots of a hash chain rarely changes
	}
	for n := range 1 << bits.Len(uint(max(c.Slots, minPrecreated)-1)) {
		c.Slots = n + 1
		out = append(out, c)
	}
	return out
}

// Chains for 1 to minPrecreated slots are created for every service, however small.
const minPrecreated = 4

func compareChains(a, b object.Chain) int {
	// The arguments of CompareTrueFirst are swapped: false comes first.
	return cmp.Or(cmp.Compare(a.Family, b.Family), CompareTrueFirst(b.NodePort, a.NodePort), CompareTrueFirst(b.Local, a.Local),
		cmp.Compare(a.Method, b.Method), cmp.Compare(a.Timeout, b.Timeout), cmp.Compare(a.Slots, b.Slots), cmp.Compare(a.ID, b.ID))
}

// linkChains returns the base chains of single links; package ruleset explains them.
func (b *builder) linkChains() *reconciler.Group {
	if len(b.subnets) == 0 {
		return nil
	}

	g := &reconciler.Group{Name: "nftables links", Origin: b.origin(b.cluster.Place)}
	if b.mesh != nil {
		g.Objects = append(g.Objects, object.Chain{Family: schema.IPv4, Method: object.MethodGuardMesh, Link: WireGuardDevice})
	}

	tunnels, direct := b.tunnelLinks(), b.cluster.Overlay.DirectRouting || b.needsBackend(schema.BackendHostGW)
	for _, f := range b.families {
		for _, link := range tunnels {
			g.Objects = append(g.Objects, object.Chain{Family: f, Method: object.MethodHostSource, Link: link})
		}

		// Without masquerading, peers accept all sources on direct routes.
		for _, a := range b.Host.Underlay.Addresses {
			if direct && b.cluster.Masquerade.Enabled && schema.FamilyOf(a) == f && b.Host.Underlay.Link != "" {
				g.Objects = append(g.Objects,
					object.Chain{Family: f, Method: object.MethodHostSource, Link: b.Host.Underlay.Link, Address: a})
			}
		}

		for _, s := range b.subnets {
			if s.Docker && !b.Host.BridgeNetfilter {
				g.Objects = append(g.Objects, object.Chain{Family: f, Method: object.MethodSameBridge, Link: s.Bridge})
			}
		}

		for _, l := range b.Host.HostLinks {
			if slices.Contains(l.Netfilter, f) {
				g.Objects = append(g.Objects,
					object.Chain{Family: f, Method: object.MethodRestoreDNAT, Link: l.Name},
					object.Chain{Family: f, Method: object.MethodHideDNAT, Link: l.Name, MAC: l.MAC})
			}
		}
	}
	return g
}
