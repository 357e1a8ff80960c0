package services

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// HeadlessEndpoint is a ready endpoint of a headless service. DNS returns its address for
// the service's name.
type HeadlessEndpoint struct {
	Address netip.Addr
	// Hostname is the endpoint's DNS name below the service's, or "". A pod has one if
	// its subdomain is the service's name.
	Hostname string
	// Container is the name of the pod if it is a container, or "". It is a further name below the service's.
	Container string
	Weight    int // at least 1
	// Ports are the service's ports that the endpoint has, with the endpoint's numbers.
	Ports []HeadlessPort
}

// HeadlessPort is a port of a service at one endpoint.
type HeadlessPort struct {
	Name     string
	Protocol schema.Protocol
	Port     uint16
}

// Equal reports whether e and o are equal.
func (e HeadlessEndpoint) Equal(o HeadlessEndpoint) bool { return e.Compare(o) == 0 }

// Compare orders endpoints by address, then by their other fields.
func (e HeadlessEndpoint) Compare(o HeadlessEndpoint) int {
	return cmp.Or(e.Address.Compare(o.Address), cmp.Compare(e.Hostname, o.Hostname), cmp.Compare(e.Weight, o.Weight),
		cmp.Compare(e.Container, o.Container),
		slices.CompareFunc(e.Ports, o.Ports, func(a, b HeadlessPort) int {
			return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.Port, b.Port))
		}))
}

// headless returns the ready endpoints of a headless service in the families that it uses,
// sorted and without duplicates. Terminating endpoints are not ready, even if they still
// serve, unless the service has publishNotReadyAddresses. Those of a drained node, and those that a deployment
// drains, are the last choice.
func (r *Resolver) headless(s *schema.Service) []HeadlessEndpoint {
	if !s.Headless || s.Type == schema.ExternalName {
		return nil
	}
	var out []HeadlessEndpoint
	for _, family := range s.Families {
		all := r.portlessCandidates(s, family)
		ready := lists.Filter(all, func(c candidate) bool {
			return c.ready && (!c.terminating || c.leaving) || s.PublishNotReadyAddresses
		})
		isNamed := func(c candidate) bool { return c.avoided && c.headless(s).Hostname != "" } // no other can stand in for it
		if !s.PublishNotReadyAddresses && !slices.ContainsFunc(ready, isNamed) {
			ready = preferReachable(ready, nil)
		}
		if len(ready) == 0 { // clients would cache the answer that there is no address
			ready = lists.Filter(all, func(c candidate) bool { return c.ready && (c.stopping || c.pod != nil) })
		}
		if len(ready) == 0 {
			ready = lists.Filter(pausedCandidates(all), func(c candidate) bool { return !c.terminating })
		}
		for _, c := range ready {
			out = append(out, c.headless(s))
		}
	}
	slices.SortFunc(out, HeadlessEndpoint.Compare)
	return slices.CompactFunc(out, HeadlessEndpoint.Equal)
}

// headlessTotal counts the endpoints of a headless service in any state, in the family
// that has more of them.
func (r *Resolver) headlessTotal(s *schema.Service) int {
	total := 0
	if s.Headless && s.Type != schema.ExternalName {
		for _, family := range s.Families {
			total = max(total, len(endpointsOf(r.portlessCandidates(s, family))))
		}
	}
	return total
}

// headlessReady counts the addresses in the family that has more of them.
func headlessReady(sorted []HeadlessEndpoint) int {
	counts := map[schema.Family]int{}
	for i, e := range sorted {
		if i == 0 || sorted[i-1].Address != e.Address {
			counts[schema.FamilyOf(e.Address)]++
		}
	}
	return max(counts[schema.IPv4], counts[schema.IPv6])
}

// headless returns the candidate as an endpoint of a headless service.
func (c candidate) headless(s *schema.Service) HeadlessEndpoint {
	e := HeadlessEndpoint{Address: c.target.Addr(), Hostname: c.hostname, Weight: c.weight}
	if c.pod == nil {
		for _, p := range c.slice.Ports {
			e.Ports = append(e.Ports, HeadlessPort(p))
		}
		return e
	}
	if c.pod.Subdomain == s.Name.Name {
		e.Hostname = c.pod.Hostname
	}
	if c.pod.Engine != "" {
		e.Container = c.pod.Name.Name
	}
	for _, p := range s.Ports {
		if number, ok := targetPort(c.pod, p); ok {
			e.Ports = append(e.Ports, HeadlessPort{p.Name, p.Protocol, number})
		}
	}
	return e
}
