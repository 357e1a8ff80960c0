package compile

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// bridgedEndpoints has the endpoints of EndpointSlices that are in this node's subnets, and so
// on one of its bridges. Several services may have the same address.
type bridgedEndpoints struct {
	prefixes []netip.Prefix
	uses     map[netip.Addr]int
}

// setSubnets counts the endpoints of all services again if the subnets have changed.
func (x *bridgedEndpoints) setSubnets(subnets []Subnet, all []*compiledService) {
	var prefixes []netip.Prefix
	for _, s := range subnets {
		prefixes = append(prefixes, s.Prefixes...)
	}
	if slices.Equal(x.prefixes, prefixes) {
		return
	}

	*x = bridgedEndpoints{prefixes: prefixes, uses: map[netip.Addr]int{}}
	for _, s := range all {
		x.count(s, 1)
	}
}

// count adds delta to the uses of a service's endpoints. delta is 1 or -1.
func (x *bridgedEndpoints) count(s *compiledService, delta int) {
	if len(s.document.Selector) > 0 {
		return // its endpoints are pods
	}

	for _, f := range s.frontends {
		x.countList(f.Endpoints, delta)
		x.countList(f.Local, delta)
		x.countList(f.Standby, delta)
	}
}

func (x *bridgedEndpoints) countList(list []services.Endpoint, delta int) {
	for _, e := range list {
		a := e.Target.Addr()
		if !slices.ContainsFunc(x.prefixes, func(p netip.Prefix) bool { return p.Contains(a) }) {
			continue
		}

		x.uses[a] += delta
		if x.uses[a] == 0 {
			delete(x.uses, a)
		}
	}
}

func (x *bridgedEndpoints) addresses() []netip.Addr {
	return slices.SortedFunc(maps.Keys(x.uses), netip.Addr.Compare)
}

// hairpinEndpoints returns what bridged endpoints other than pods need to reach themselves
// through a service; package ruleset explains it.
func (b *builder) hairpinEndpoints(bridged []netip.Addr) *reconciler.Group {
	if len(bridged) == 0 {
		return nil
	}

	pods := map[netip.Addr]bool{}
	for _, p := range b.localPods {
		for _, a := range b.Host.PodAddresses[p.Meta.Name] {
			pods[a] = true
		}
	}

	var elements, chains []reconciler.Object
	for _, a := range bridged {
		i := slices.IndexFunc(b.subnets, func(s Subnet) bool { return s.contains(a) })
		s, f := b.subnets[i], schema.FamilyOf(a)
		if pods[a] || slices.Contains(s.Gateways, a) {
			continue
		}
		elements = append(elements, object.Element{Family: f, Set: object.SetHairpinEndpoints, Address: a})

		// All ports of Docker's bridge have hairpin mode.
		restore := object.Chain{Family: f, Method: object.MethodRestoreHairpin, Link: s.Bridge}
		if b.Host.BridgeNetfilter && !s.Docker && !slices.Contains(chains, reconciler.Object(restore)) {
			hide := object.Chain{Family: f, Method: object.MethodHideHairpin, Link: s.Bridge, MAC: b.bridgeMAC(s)}
			chains = append(chains, restore, hide)
		}
	}

	if len(elements) == 0 {
		return nil
	}
	return &reconciler.Group{Name: "nftables hairpin", Origin: b.origin(b.cluster.Place), Objects: append(chains, elements...)}
}
