package services

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Target is an endpoint with the document that it comes from.
type Target struct {
	Address netip.AddrPort
	// Pod is nil for an endpoint of a slice. Node is "" if the documents name none.
	Pod  *schema.Pod
	Node string
	// IsDevice says that other nodes reach the endpoint through Node.
	IsDevice bool
}

// Targets are the endpoints of one port of a Service.
type Targets struct {
	// Preferred are those to which one node sends new connections, and Local those that it uses with a traffic policy Local.
	Preferred, Local []Target
	// Serving also has those that are not preferred, and All also those that are not ready.
	Serving, All []Target
}

// Targets returns the endpoints of a port as any node would choose them. It uses the view of the last call of Observe.
// That view must have no name for Self, so that no device is replaced by its forward.
func (r *Resolver) Targets(s *schema.Service, port schema.ServicePort, family schema.Family, node string) Targets {
	all := r.candidates(s, port, family)
	slices.SortStableFunc(all, func(a, b candidate) int { return a.target.Compare(b.target) })

	zone := r.live.get(node).zone
	for i := range all {
		c := &all[i]
		c.local = node != "" && c.node == node
		c.sameZone = zone != "" && cmp.Or(c.zone, r.live.get(c.node).zone) == zone
	}

	convert := func(list []candidate) []Target {
		return slices.Compact(lists.Map(list, func(c candidate) Target {
			isDevice := c.slice != nil && isDevice(r.config, c.slice, schema.SliceEndpoint{Address: c.target.Addr()})
			return Target{Address: c.target, Pod: c.pod, Node: c.node, IsDevice: isDevice}
		}))
	}

	preferred := preferReachable(activeCandidates(s, all), all)
	if !s.Headless {
		preferred = preferNearby(s, preferred)
	}
	local := activeCandidates(s, lists.Filter(all, func(c candidate) bool { return c.local }))
	serving := lists.Filter(all, func(c candidate) bool { return c.isReady(s) || c.isDraining() })
	return Targets{Preferred: convert(preferred), Local: convert(local), Serving: convert(serving), All: convert(all)}
}

// Observe records the state of the nodes and their pods, without resolving any Service.
func (r *Resolver) Observe(v view.View) { r.updateView(v, nil) }
