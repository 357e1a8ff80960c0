package services

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// candidate is an endpoint that may or may not take connections.
type candidate struct {
	target                      netip.AddrPort
	weight                      int
	node                        string
	zone                        string // as written in a slice
	local                       bool   // on this node
	sameZone                    bool   // in the same zone as this node
	ready, serving, terminating bool
	avoided                     bool // the overlay to it is broken, its node has a fault, or it or its host shuts down
	stopping                    bool // it is about to stops container
	leaving                     bool // it is terminating only because its host shuts down
	paused                      bool // it served until its node fell silent a moment ago
	lost                        bool // packets to it have got no answer for longer than a pause

	device   netip.AddrPort // set if target is a Forward
	unusable string         // why a device has no Forward
	failure  string         // why an endpoint of a slice fails its probe

	// The document: a pod, or an endpoint of a slice.
	pod      *schema.Pod
	slice    *schema.EndpointSlice
	hostname string
}

// isReady reports whether the endpoint is a first choice for new connections. With
// publishNotReadyAddresses all endpoints are, including terminating ones.
func (c candidate) isReady(s *schema.Service) bool {
	return (c.ready && !c.terminating) || (s.PublishNotReadyAddresses && c.unusable == "")
}

// isDraining reports whether the endpoint is terminating but still serves.
func (c candidate) isDraining() bool { return c.serving && c.terminating }

// keepsFlows reports whether UDP flows stay with the endpoint if it gets no new ones.
func (c candidate) keepsFlows(s *schema.Service) bool {
	return (c.isReady(s) || c.isDraining()) && !c.avoided || c.paused
}

// backends are the endpoints of one port in one family that take connections.
type backends struct {
	all, local []Endpoint
	ready      int // endpoints that take connections, including those that are not preferred
	total      int // all endpoints
	hashSlots  int // see Frontend

	serving []candidate // endpoints that keep their flows; for UDP only
	paused  []candidate
}

func newBackends(s *schema.Service, candidates []candidate) backends {
	active := activeCandidates(s, candidates)
	preferred := preferNearby(s, preferReachable(active, candidates))
	b := backends{all: endpointsOf(preferred)}

	// Each list is a part of the next, and usually all of it.
	b.ready, b.total = len(b.all), len(b.all)
	if len(preferred) < len(candidates) {
		b.ready, b.total = len(endpointsOf(active)), len(endpointsOf(candidates))
	}

	// Clients repeat their requests until a paused endpoint answers. A refusal would be final.
	b.paused = pausedCandidates(candidates)
	if len(b.all) == 0 {
		b.all = endpointsOf(b.paused)
	}

	if s.InternalLocal || s.ExternalLocal {
		localCandidates := lists.Filter(candidates, func(c candidate) bool { return c.local })
		b.local = endpointsOf(activeCandidates(s, localCandidates))
	}
	return b
}

// pausedCandidates allocates nothing in the usual case that there are none.
func pausedCandidates(list []candidate) []candidate {
	var out []candidate
	for _, c := range list {
		if c.paused {
			out = append(out, c)
		}
	}
	return out
}

// preferReachable returns the endpoints of a list that are not avoided. If all are, it returns the draining ones
// among the reserves that are not. Without those it returns the list: an avoided endpoint may still serve some clients.
func preferReachable(list, reserves []candidate) []candidate {
	if !slices.ContainsFunc(list, func(c candidate) bool { return c.avoided }) {
		return list
	}
	if out := lists.Filter(list, func(c candidate) bool { return !c.avoided }); len(out) > 0 {
		return out
	}
	if out := lists.Filter(reserves, func(c candidate) bool { return c.isDraining() && !c.avoided }); len(out) > 0 {
		return out
	}
	return list
}

// preferNearby returns the endpoints that the service's trafficDistribution prefers:
// those on this node, else those in its zone, else all.
func preferNearby(s *schema.Service, list []candidate) []candidate {
	if s.TrafficDistribution == schema.PreferSameNode {
		if out := lists.Filter(list, func(c candidate) bool { return c.local }); len(out) > 0 {
			return out
		}
	}
	if s.TrafficDistribution != "" {
		if out := lists.Filter(list, func(c candidate) bool { return c.sameZone }); len(out) > 0 {
			return out
		}
	}
	return list
}

// fillFrontend sets the endpoints and the permitted clients of a frontend. Cluster IPs
// follow internalTrafficPolicy, all other frontends externalTrafficPolicy. Pods and
// this host use every endpoint even if externalTrafficPolicy is Local.
func (b backends) fillFrontend(s *schema.Service, f Frontend) Frontend {
	f.Endpoints, f.Ready, f.HashSlots = b.all, b.ready, b.hashSlots
	serving := b.serving
	switch {
	case f.Kind == ClusterIP && s.InternalLocal:
		serving = lists.Filter(serving, func(c candidate) bool { return c.local })
		f.Endpoints, f.NoLocalEndpoints = b.local, len(b.local) == 0 && len(b.all) > 0
	case f.Kind != ClusterIP && s.ExternalLocal:
		f.ExternalLocal, f.Local = true, b.local
	}

	isUnused := func(c candidate) bool { return !hasTarget(f.Endpoints, c.target) && !hasTarget(f.Local, c.target) }
	f.Standby = endpointsOf(lists.Filter(serving, isUnused))
	if f.Affinity > 0 {
		f.Paused = endpointsOf(lists.Filter(b.paused, isUnused))
	}

	if len(s.SourceRanges) > 0 && f.Kind != ClusterIP {
		f.Restricted = true
		f.Sources = rangesOf(s.SourceRanges, f.Family)
	}
	return f
}

// rangesOf returns the ranges of one family. The frontends of a service share the list if it has no others.
func rangesOf(list []netip.Prefix, f schema.Family) []netip.Prefix {
	isOther := func(p netip.Prefix) bool { return schema.FamilyOf(p.Addr()) != f }
	if !slices.ContainsFunc(list, isOther) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), isOther)
}

// hasTarget reports whether a sorted list has an endpoint.
func hasTarget(list []Endpoint, target netip.AddrPort) bool {
	_, found := slices.BinarySearchFunc(list, target, func(e Endpoint, t netip.AddrPort) int { return e.Target.Compare(t) })
	return found
}

// activeCandidates returns the endpoints that take new connections: the ready ones or,
// if there are none, those that are terminating but still serving.
func activeCandidates(s *schema.Service, all []candidate) []candidate {
	out := lists.Filter(all, func(c candidate) bool { return c.isReady(s) })
	if len(out) == 0 {
		out = lists.Filter(all, candidate.isDraining)
	}
	return out
}

// endpointsOf returns the endpoints sorted and without duplicates.
func endpointsOf(list []candidate) []Endpoint {
	out := slices.Grow([]Endpoint(nil), len(list))
	for _, c := range list {
		out = append(out, Endpoint{c.target, c.weight})
	}
	slices.SortFunc(out, func(a, b Endpoint) int {
		return cmp.Or(a.Target.Compare(b.Target), cmp.Compare(b.Weight, a.Weight))
	})
	return slices.CompactFunc(out, func(a, b Endpoint) bool { return a.Target == b.Target })
}

// candidates returns the endpoints of one port in one family. They are pods for a
// service with a selector, and from EndpointSlices for one without.
func (r *Resolver) candidates(s *schema.Service, port schema.ServicePort, family schema.Family) []candidate {
	var out []candidate
	if len(s.Selector) > 0 {
		for _, pod := range r.pods.match(s.Namespace, s.Selector) {
			if c, ok := r.podCandidate(pod, port, family); ok {
				out = append(out, c)
			}
		}
		return out
	}
	for _, slice := range r.slices[s.Meta.Name] {
		if slice.Family != family {
			continue
		}
		for _, p := range slice.Ports {
			if p.Name == port.Name && p.Protocol == port.Protocol {
				out = append(out, r.sliceCandidates(s, slice, p)...)
			}
		}
	}
	return out
}

// portlessCandidates returns the endpoints of a service in one family, with port 0.
func (r *Resolver) portlessCandidates(s *schema.Service, family schema.Family) []candidate {
	var out []candidate
	if len(s.Selector) > 0 {
		out = r.candidates(s, schema.ServicePort{Target: schema.PortRef{Number: 1}}, family)
	} else {
		for _, slice := range r.slices[s.Meta.Name] {
			if slice.Family == family {
				out = append(out, r.sliceCandidates(s, slice, schema.SlicePort{})...)
			}
		}
	}
	for i, c := range out {
		out[i].target = netip.AddrPortFrom(c.target.Addr(), 0)
	}
	return out
}

// countDocumented counts the endpoints of a service in the documents. The count does
// not depend on their state, so it is the same on all nodes.
func (r *Resolver) countDocumented(s *schema.Service, family schema.Family) int {
	if len(s.Selector) > 0 {
		return len(r.pods.match(s.Namespace, s.Selector))
	}
	n := 0
	for _, slice := range r.slices[s.Meta.Name] {
		if slice.Family == family {
			n += len(slice.Endpoints)
		}
	}
	return n
}

func (r *Resolver) sliceCandidates(service *schema.Service, s *schema.EndpointSlice, port schema.SlicePort) []candidate {
	out := make([]candidate, 0, len(s.Endpoints))
	for _, e := range s.Endpoints {
		n := r.live.get(e.NodeName)
		zone := cmp.Or(e.Zone, n.zone)
		c := candidate{
			target: netip.AddrPortFrom(e.Address, port.Port), weight: s.Weight, node: e.NodeName, local: e.NodeName != "" && e.NodeName == r.live.self,
			sameZone: zone != "" && zone == r.live.get(r.live.self).zone,
			ready:    e.Ready, serving: e.Serving, terminating: e.Terminating,
			slice: s, hostname: e.Hostname, zone: e.Zone,
		}

		if c.failure = probeFailure(r.failed, s, e); c.failure != "" {
			c.ready, c.serving = false, false
		}
		if isDevice(r.config, s, e) && !c.local && !service.Headless {
			c = r.throughNode(c, port.Protocol)
		}
		out = append(out, n.affect(c, n.isBehindOverlay(c)))
	}
	return out
}

func (r *Resolver) podCandidate(pod *schema.Pod, port schema.ServicePort, family schema.Family) (candidate, bool) {
	number, ok := targetPort(pod, port)
	if !ok {
		return candidate{}, false
	}
	n := r.live.get(pod.NodeName)
	address, ready, draining := n.podAddress(pod, family)
	if !address.IsValid() {
		return candidate{}, false
	}
	return n.affect(candidate{
		target: netip.AddrPortFrom(address, number), weight: pod.Weight, node: pod.NodeName, local: pod.NodeName == r.live.self,
		sameZone: n.zone != "" && n.zone == r.live.get(r.live.self).zone,
		ready:    ready, serving: ready, terminating: n.drain || draining, stopping: draining, pod: pod,
	}, !pod.HostNetwork), true
}

// targetPort returns the number of a service port's targetPort in a pod.
func targetPort(pod *schema.Pod, port schema.ServicePort) (uint16, bool) {
	if port.Target.Number != 0 {
		return port.Target.Number, true
	}
	for _, p := range pod.Ports {
		if p.Name == port.Target.Name && p.Protocol == port.Protocol {
			return p.Port, true
		}
	}
	return 0, false
}
