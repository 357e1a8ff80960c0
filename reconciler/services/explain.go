package services

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Explanation lists the possible endpoints of one port of a service in one family, and why
// each takes connections or not.
type Explanation struct {
	Family schema.Family
	// Port is the zero value for a headless service without ports.
	Port      schema.ServicePort
	Frontends []Frontend
	// Candidates are in the order of the documents.
	Candidates []Candidate
	// Slots and LocalSlots are the numbers of slots for all endpoints and for those of
	// this node.
	Slots, LocalSlots int
}

// Candidate is a pod that a service selects, or an endpoint of a slice.
type Candidate struct {
	Pod   schema.Name // zero for an endpoint of a slice
	Slice schema.Name // zero for a pod
	Place schema.Place
	Node  string         // "" if unknown
	Local bool           // on this node
	To    netip.AddrPort // zero if it has no address or does not have the port
	// Slots and LocalSlots are how many of the Explanation's slots the endpoint has,
	// which is its share of new connections. If both are 0, it takes none.
	Slots, LocalSlots int
	Reason            string // why it takes connections or not
}

// Reasons has the reason for pods that are not ready.
type Reasons map[schema.Name]string

// Explain explains every port of a service in every family, for the node v.Self, which has the addresses underlay.
func (r *Resolver) Explain(s *schema.Service, v view.View, underlay []netip.Addr, reasons Reasons) []Explanation {
	r.updateView(v, underlay)
	x := &explainer{Resolver: r, service: s, reasons: reasons}
	var out []Explanation
	families := s.Families
	if !s.Headless {
		families = nil
		for _, a := range s.ClusterIPs {
			families = append(families, schema.FamilyOf(a))
		}
	}
	for _, port := range s.Ports {
		for i, family := range families {
			e := Explanation{Family: family, Port: port}
			if !s.Headless {
				e.Frontends = r.portFrontends(s, port, s.ClusterIPs[i])
			}
			x.addCandidates(&e, r.candidates(s, port, family))
			out = append(out, e)
		}
	}
	if len(s.Ports) > 0 {
		return out
	}
	x.portless = true
	for _, family := range families {
		e := Explanation{Family: family}
		x.addCandidates(&e, r.portlessCandidates(s, family))
		out = append(out, e)
	}
	return out
}

// explainer explains one service.
type explainer struct {
	*Resolver
	service  *schema.Service
	reasons  Reasons
	portless bool
	// onlyLocal says that all frontends use only endpoints of this node.
	onlyLocal bool
	// tooManyEndpoints says that there are more endpoints than slots.
	tooManyEndpoints bool
}

// addCandidates adds the candidates and their slots to e.
func (x *explainer) addCandidates(e *Explanation, candidates []candidate) {
	b := newBackends(x.service, candidates)
	if len(e.Frontends) > 0 {
		b.hashSlots = e.Frontends[0].HashSlots
	}
	x.onlyLocal = len(e.Frontends) > 0
	for _, f := range e.Frontends {
		x.onlyLocal = x.onlyLocal && f.Kind == ClusterIP && x.service.InternalLocal
	}
	x.tooManyEndpoints = len(b.all) > MaxSlots || len(b.local) > MaxSlots
	all, local := countSlots(b.all, b.hashSlots), countSlots(b.local, b.hashSlots)
	if x.onlyLocal {
		all = slotCounts{}
	}
	e.Slots, e.LocalSlots = all.total, local.total
	if len(x.service.Selector) > 0 {
		x.addPods(e, all, local)
	} else {
		x.addSlices(e, all, local)
	}
}

// slotCounts has the number of slots of each endpoint.
type slotCounts struct {
	byTarget map[netip.AddrPort]int
	total    int
}

func countSlots(list []Endpoint, hashSlots int) slotCounts {
	slots := Expand(list)
	if hashSlots > 0 {
		slots = HashSlots(list, hashSlots)
	}
	out := slotCounts{map[netip.AddrPort]int{}, len(slots)}
	for _, target := range slots {
		out.byTarget[target]++
	}
	return out
}

// take returns the number of slots of an endpoint, and 0 from the second call on, so that
// duplicates do not count.
func (s slotCounts) take(target netip.AddrPort) int {
	n := s.byTarget[target]
	delete(s.byTarget, target)
	return n
}

func (x *explainer) addPods(e *Explanation, all, local slotCounts) {
	port := e.Port
	if x.portless {
		port.Target = schema.PortRef{Number: 1}
	}
	for _, pod := range x.Resolver.pods.match(x.service.Namespace, x.service.Selector) {
		out := Candidate{Pod: pod.Meta.Name, Place: pod.Place, Node: pod.NodeName, Local: pod.NodeName == x.live.self}
		c, ok := x.podCandidate(pod, port, e.Family)
		if !ok {
			out.Reason = x.unusableReason(pod, port, e.Family)
			e.Candidates = append(e.Candidates, out)
			continue
		}
		out.To = x.target(c)
		out.Slots, out.LocalSlots = all.take(out.To), local.take(out.To)

		terminating := pod.NodeName + " is drained"
		if c.stopping {
			terminating = "it is about to stop"
		}
		out.Reason = x.reason(c, out, terminating, func() string { return x.notReadyReason(pod) })
		e.Candidates = append(e.Candidates, out)
	}
}

// target returns the address of a candidate, without the port if the service has none.
func (x *explainer) target(c candidate) netip.AddrPort {
	if x.portless {
		return netip.AddrPortFrom(c.target.Addr(), 0)
	}
	return c.target
}

// unusableReason returns the reason why a pod has no address or port.
func (x *explainer) unusableReason(pod *schema.Pod, port schema.ServicePort, family schema.Family) string {
	n, known := x.live.nodes[pod.NodeName]
	_, hasPort := targetPort(pod, port)
	addresses := x.live.get(pod.NodeName).addresses(pod.Meta.Name)
	lost := slices.IndexFunc(addresses, func(a netip.Addr) bool { return schema.FamilyOf(a) == family })
	switch {
	case !hasPort:
		return fmt.Sprintf("has no port named %q (%s)", port.Target.Name, port.Protocol)
	case !known:
		return pod.NodeName + " is unknown"
	case n.failed:
		return failedReason(pod.NodeName)
	case lost >= 0:
		return fmt.Sprintf("%s is in no subnet of %s", addresses[lost], pod.NodeName)
	case len(addresses) > 0:
		return fmt.Sprintf("has no %s address", family)
	case pod.HostNetwork:
		return fmt.Sprintf("%s has no %s address", pod.NodeName, family)
	case pod.NodeName == x.live.self:
		return "has no address yet"
	}
	return pod.NodeName + " has not announced it yet"
}

// addresses returns the addresses that a node announces for a pod.
func (n *node) addresses(name schema.Name) []netip.Addr {
	i := slices.IndexFunc(n.pods, func(p record.Pod) bool { return podName(p) == name })
	if i < 0 {
		return nil
	}
	return n.pods[i].Addresses
}

func failedReason(node string) string { return node + " has failed" }

// notReadyReason returns the reason why a pod with an address is not ready.
func (x *explainer) notReadyReason(pod *schema.Pod) string {
	reason := "not ready"
	if pod.NodeName != x.live.self {
		reason += ", according to " + pod.NodeName
	}
	if why := x.reasons[pod.Meta.Name]; why != "" {
		reason += ": " + why
	}
	return reason
}

// hasLocalPolicy reports whether some frontends use only endpoints of this node.
func (x *explainer) hasLocalPolicy() bool { return x.service.InternalLocal || x.service.ExternalLocal }

// reason returns why a candidate with an address takes connections or not.
func (x *explainer) reason(c candidate, out Candidate, terminating string, notReady func() string) string {
	takesConnections := out.Slots+out.LocalSlots > 0
	if x.live.get(out.Node).failed {
		notReady = func() string { return failedReason(out.Node) }
	}
	if x.live.get(out.Node).leaving {
		terminating = out.Node + " is shutting down"
	}
	switch {
	case c.unusable != "":
		return c.unusable
	case takesConnections && c.paused && !c.ready && !x.service.PublishNotReadyAddresses:
		return notReady() + ", but may only be paused; used because no other endpoint is ready"
	case takesConnections && c.terminating && x.service.PublishNotReadyAddresses:
		return terminating + ", but used because of publishNotReadyAddresses"
	case takesConnections && c.terminating:
		return terminating + ", used because no other endpoint is ready"
	case takesConnections && !c.ready:
		return notReady() + ", but used because of publishNotReadyAddresses"
	case takesConnections && !c.local && x.hasLocalPolicy():
		return "ready; on another node, so not used where the traffic policy is Local"
	case takesConnections:
		return "ready"
	case c.terminating && c.serving:
		return terminating + ": used only if no other endpoint is ready"
	case !c.ready:
		return notReady()
	case x.onlyLocal && !c.local:
		return "ready, but on another node (internalTrafficPolicy Local)"
	case c.avoided && x.live.get(c.node).fault != "":
		return fmt.Sprintf("ready, but %s reports the problem %s", c.node, x.live.get(c.node).fault)
	case c.avoided:
		return "ready, but " + c.node + " does not answer through the overlay"
	case x.service.TrafficDistribution != "" && !c.local:
		return fmt.Sprintf("ready, but there are closer endpoints (trafficDistribution %s)", x.service.TrafficDistribution)
	case x.tooManyEndpoints:
		return fmt.Sprintf("ready, but the service has too many endpoints: only %d get connections", MaxSlots)
	}
	return "duplicate" // a duplicate of an earlier candidate
}

// precedence orders the candidates with one target: the highest is the reason why it gets connections.
func (x *explainer) precedence(c candidate) int {
	switch {
	case c.isReady(x.service):
		return 2
	case c.isDraining():
		return 1
	}
	return 0
}

// bestPrecedences returns the highest precedence of each target. Several slices may have the same one.
func (x *explainer) bestPrecedences(e *Explanation) map[netip.AddrPort]int {
	list := x.portlessCandidates(x.service, e.Family)
	if !x.portless {
		list = x.candidates(x.service, e.Port, e.Family)
	}

	best := map[netip.AddrPort]int{}
	for _, c := range list {
		best[x.target(c)] = max(best[x.target(c)], x.precedence(c))
	}
	return best
}

func (x *explainer) addSlices(e *Explanation, all, local slotCounts) {
	best := x.bestPrecedences(e)
	for _, slice := range x.Resolver.slices[x.service.Meta.Name] {
		if slice.Family != e.Family {
			continue
		}
		ports := slice.Ports
		if x.portless {
			ports = []schema.SlicePort{{}}
		} else {
			ports = slices.Clone(ports)
			ports = slices.DeleteFunc(ports, func(p schema.SlicePort) bool { return p.Name != e.Port.Name || p.Protocol != e.Port.Protocol })
		}
		if len(ports) == 0 {
			e.Candidates = append(e.Candidates, Candidate{Slice: slice.Meta.Name, Place: slice.Place,
				Reason: fmt.Sprintf("has no port named %q (%s)", e.Port.Name, e.Port.Protocol)})
		}
		for _, port := range ports {
			for i, c := range x.sliceCandidates(x.service, slice, port) {
				document := slice.Endpoints[i]
				out := Candidate{Slice: slice.Meta.Name, Place: document.Place, Node: document.NodeName, Local: c.local, To: x.target(c)}
				if x.precedence(c) == best[out.To] {
					out.Slots, out.LocalSlots = all.take(out.To), local.take(out.To)
				}
				out.Reason = x.reason(c, out, "terminating", c.sliceReason)
				if c.device.IsValid() {
					out.Reason += fmt.Sprintf("; leads to %s through %s", c.device, c.node)
				}
				e.Candidates = append(e.Candidates, out)
			}
		}
	}
}

// NearMisses returns pods that have some labels of a service's selector but not all, with
// the first label that differs. It returns at most limit pods.
func (r *Resolver) NearMisses(s *schema.Service, limit int) []Candidate {
	keys := slices.Sorted(maps.Keys(s.Selector))
	if len(keys) == 0 || len(keys) == 1 && len(r.pods.match(s.Namespace, s.Selector)) > 0 {
		return nil
	}
	var out []Candidate
	for _, pod := range r.config.Pods {
		if len(out) == limit {
			break
		}
		if pod.Namespace != s.Namespace || pod.HasLabels(s.Selector) {
			continue
		}
		near, reason := false, ""
		for _, k := range keys {
			have, labelled := pod.Label(k)
			switch {
			case have == s.Selector[k] && labelled:
				near = near || k != schema.NodeLabel // sharing a node does not make a pod similar
			case reason == "" && k == schema.NodeLabel:
				near, reason = near || len(keys) == 1, fmt.Sprintf("it runs on %s, not on %s", have, s.Selector[k])
			case reason == "" && labelled:
				near, reason = near || len(keys) == 1, fmt.Sprintf("its label %s is %q, not %q", k, have, s.Selector[k])
			case reason == "":
				reason = fmt.Sprintf("has no label %s", k)
			}
		}
		if near {
			out = append(out, Candidate{Pod: pod.Meta.Name, Place: pod.Place, Node: pod.NodeName, Reason: reason})
		}
	}
	return out
}

// FindBackend returns the Service of a route's backend in a sorted list, and its TCP port. Each is nil if it does not exist.
func FindBackend(all []*Service, b schema.RouteBackend) (*Service, *schema.ServicePort) {
	byName := func(s *Service, name schema.Name) int { return s.Document.Meta.Name.Compare(name) }
	i, found := slices.BinarySearchFunc(all, b.Service, byName)
	if !found {
		return nil, nil
	}

	s := all[i]
	i = slices.IndexFunc(s.Document.Ports, func(p schema.ServicePort) bool {
		return p.Protocol == schema.TCP && (p.Port == b.Port.Number || (b.Port.Name != "" && p.Name == b.Port.Name))
	})
	if i < 0 {
		return s, nil
	}
	return s, &s.Document.Ports[i]
}
