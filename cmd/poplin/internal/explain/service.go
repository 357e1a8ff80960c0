package explain

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/parser"
)

// maxNearMisses is the maximum number of partly matching pods to list.
const maxNearMisses = 5

// ServiceFacts is what the explanation of a service needs beside a round. All fields are optional.
type ServiceFacts struct {
	Observed reconciler.State
	Counts   map[object.Element]nft.Count
	// PeerReasons says why pods of other nodes are not ready.
	PeerReasons services.Reasons
}

// Service explains a service: its frontends, endpoints and nftables elements.
func Service(snap round.Snapshot, name schema.Name, facts ServiceFacts) (api.ServiceExplanation, error) {
	c := snap.Inputs.Revision.Config
	s := lists.Search(c.Services, name)
	if s == nil {
		return api.ServiceExplanation{}, &api.UnknownError{Message: unknownService(c, name)}
	}
	out := api.ServiceExplanation{
		APIVersion: api.APIVersion, Kind: "ServiceExplanation", Node: snap.Inputs.Node, Revision: snap.Inputs.Revision.ID,
		Namespace: name.Namespace, Name: name.Name, Origin: round.OriginOf(snap, s.Place), Type: string(s.Type), Selector: s.Selector,
		Notes: append(serviceNotes(s), isolationNotes(c, s)...), Ports: []api.ExplainedPort{},
		Elements: explainedElements(snap.Result.State, facts.Observed, name),
	}
	reasons := services.Reasons{}
	maps.Copy(reasons, facts.PeerReasons)
	for _, p := range snap.Result.View.Self.Pods {
		reasons[schema.Name{Namespace: p.Namespace, Name: p.Name}] = round.PodStatus(p, snap).Reason
	}
	r := services.NewResolverFor(c, s)
	for _, e := range r.Explain(s, snap.Result.View, snap.Result.Host.Underlay.Addresses, reasons) {
		out.Ports = append(out.Ports, explainedPort(snap, s, e, facts.Counts))
	}
	for _, m := range r.NearMisses(s, len(c.Pods)) {
		if len(out.NotSelected) < maxNearMisses && mayBeMeant(c, s, m.Pod) {
			out.NotSelected = append(out.NotSelected, explainedEndpoint(snap, m))
		}
	}
	return out, nil
}

// mayBeMeant reports whether a near miss has more in common with a service than the key of a label, such as app.
func mayBeMeant(c *schema.Config, s *schema.Service, name schema.Name) bool {
	pod := lists.Search(c.Pods, name)
	if pod == nil || strings.Contains(name.Name, s.Meta.Name.Name) {
		return true
	}

	for key, want := range s.Selector {
		have, _ := pod.Label(key)
		isSimilar := strings.Contains(have, want) || strings.Contains(want, have) || parser.DidYouMean(want, []string{have}) != ""
		if key == schema.NodeLabel || (have != "" && isSimilar) {
			return true
		}
	}
	return false
}

// unknownService returns the error message, with a similar name if there is one.
func unknownService(c *schema.Config, name schema.Name) string {
	var known []string
	elsewhere := ""
	for _, s := range c.Services {
		known = append(known, s.Meta.Name.String())
		if s.Meta.Name.Name == name.Name && elsewhere == "" {
			elsewhere = s.Meta.Name.String()
		}
	}
	text := fmt.Sprintf("there is no service %s", name)
	if elsewhere != "" {
		return fmt.Sprintf("%s; did you mean %q?", text, elsewhere)
	}
	return text + parser.DidYouMean(name.String(), known)
}

// serviceNotes returns notes about special settings of a service.
func serviceNotes(s *schema.Service) []string {
	var out []string
	add := func(holds bool, text string) {
		if holds {
			out = append(out, text)
		}
	}
	add(s.Type == schema.ExternalName, "DNS alias for "+s.ExternalName)
	add(s.Headless && s.Type != schema.ExternalName, "headless: no cluster IP, only DNS names")
	add(s.Type == schema.LoadBalancer && len(s.LoadBalancerIPs) == 0, "no load-balancer address yet")
	add(s.InternalLocal, "internalTrafficPolicy Local")
	add(s.ExternalLocal, "externalTrafficPolicy Local")
	add(s.TrafficDistribution != "", "trafficDistribution "+string(s.TrafficDistribution))
	add(s.ResetsConnections, "resets the connections of endpoints that it no longer has")
	add(s.ConsistentHash, "consistent hashing of client addresses")
	add(s.Affinity > 0, "session affinity "+s.Affinity.String())
	add(s.PublishNotReadyAddresses, "publishNotReadyAddresses: endpoints are used even if they are not ready")
	return out
}

func explainedPort(snap round.Snapshot, s *schema.Service, e services.Explanation, counts map[object.Element]nft.Count) api.ExplainedPort {
	out := api.ExplainedPort{
		Name: e.Port.Name, Port: e.Port.Port, Family: e.Family.String(), Origin: round.OriginOf(snap, e.Port.Place),
		Frontends: []api.ExplainedFrontend{}, Endpoints: []api.ExplainedEndpoint{}, Slots: e.Slots, LocalSlots: e.LocalSlots,
	}
	if e.Port.Port != 0 {
		out.Protocol = e.Port.Protocol.String()
		out.TargetPort = cmp.Or(e.Port.Target.Name, fmt.Sprint(e.Port.Target.Number))
	}
	for _, f := range e.Frontends {
		out.Frontends = append(out.Frontends, explainedFrontend(s, f, counts))
	}
	for _, c := range e.Candidates {
		out.Endpoints = append(out.Endpoints, explainedEndpoint(snap, c))
	}
	return out
}

// The values of ExplainedFrontend.To and Outside.
const (
	toAll     = "all"
	toLocal   = "local"
	toRefused = "refused"
	toDropped = "dropped"
)

func explainedFrontend(s *schema.Service, f services.Frontend, counts map[object.Element]nft.Count) api.ExplainedFrontend {
	out := api.ExplainedFrontend{
		Frontend: Frontend(f, counts), To: toAll, Restricted: f.Restricted, Sources: f.Sources, HashSlots: f.HashSlots, Affinity: int(f.Affinity.Seconds()),
	}
	switch {
	case f.NoLocalEndpoints:
		out.To = toDropped
	case len(f.Endpoints) == 0:
		out.To = toRefused
	case f.Kind == services.ClusterIP && s.InternalLocal:
		out.To = toLocal
	}
	if f.ExternalLocal && len(f.Endpoints) > 0 {
		out.Outside = toLocal
		if len(f.Local) == 0 {
			out.Outside = toDropped
		}
	}
	return out
}

func explainedEndpoint(snap round.Snapshot, c services.Candidate) api.ExplainedEndpoint {
	out := api.ExplainedEndpoint{
		Node: c.Node, Origin: round.OriginOf(snap, c.Place), In: c.Slots+c.LocalSlots > 0,
		Slots: c.Slots, LocalSlots: c.LocalSlots, Reason: c.Reason,
	}
	if c.Pod.Name != "" {
		out.Pod = c.Pod.String()
	} else {
		out.Slice = c.Slice.String()
	}
	switch {
	case !c.To.IsValid():
	case c.To.Port() == 0:
		out.Address = c.To.Addr().String()
	default:
		out.Address = c.To.String()
	}
	return out
}

// explainedElements returns the elements of a service and the chains that they
// lead to, and whether the kernel has them.
func explainedElements(desired, observed reconciler.State, name schema.Name) []api.ExplainedElement {
	out := []api.ExplainedElement{}
	g := desired.Group("service " + name.String())
	if g == nil {
		return out
	}
	wanted := chainsUsedBy(desired, g)
	wanted = append(wanted, g.Objects...)
	inKernel := make(map[reconciler.Object]bool, len(wanted))
	for _, o := range wanted {
		inKernel[o] = false
	}
	for _, o := range observed.Objects() {
		if _, asked := inKernel[o]; asked {
			inKernel[o] = true
		}
	}
	for _, o := range wanted {
		out = append(out, api.ExplainedElement{Text: o.String(), InKernel: inKernel[o]})
	}
	return out
}

// chainsUsedBy returns the chains that a group's elements lead to, and the
// elements that map numbers to these chains.
func chainsUsedBy(desired reconciler.State, g *reconciler.Group) []reconciler.Object {
	type chain struct {
		family schema.Family
		name   string
	}
	used, numbered := map[chain]bool{}, map[chain]bool{}
	for _, o := range g.Objects {
		if e, ok := o.(object.Element); ok && e.Chain != "" {
			key := chain{e.Family, e.Chain}
			used[key] = true
			numbered[key] = numbered[key] || e.Set == object.SetServices
		}
	}
	var out []reconciler.Object
	if all := desired.Group(compile.ChainsGroup); all != nil {
		for _, o := range all.Objects {
			switch o := o.(type) {
			case object.Chain:
				if used[chain{o.Family, o.Name()}] {
					out = append(out, o)
				}
			case object.Element:
				if numbered[chain{o.Family, o.Chain}] {
					out = append(out, o)
				}
			}
		}
	}
	return out
}

// Frontend returns the status of a frontend, with its counters.
func Frontend(f services.Frontend, counts map[object.Element]nft.Count) api.Frontend {
	out := api.Frontend{
		Kind: kindNames()[f.Kind], Family: f.Family.String(), Address: f.Address, Protocol: f.Protocol.String(),
		Port: f.Port, PortName: f.PortName, Endpoints: f.Total, EndpointsReady: f.Ready,
	}
	if f.Kind == services.NodePort {
		out.Address = netip.Addr{}
	}
	if all, counted := counts[round.CounterKey(f, object.SetTraffic)]; counted {
		connections := counts[round.CounterKey(f, object.SetConnections)]
		out.Counters = &api.Counters{Connections: connections.Packets, Packets: all.Packets, Bytes: all.Bytes}
	}
	return out
}

func kindNames() map[services.FrontendKind]string {
	return map[services.FrontendKind]string{
		services.ClusterIP: "clusterIP", services.NodePort: "nodePort", services.LoadBalancer: "loadBalancer", services.ExternalIP: "externalIP",
	}
}

// isolationNotes says that ready endpoints of a service may not accept a client.
func isolationNotes(c *schema.Config, s *schema.Service) []string {
	if len(c.Policies) == 0 {
		return nil
	}
	rules := policy.NewRules(c)

	var names []string
	for _, pod := range round.SelectedPods(c, s) {
		for _, p := range rules.Isolating(policy.Ingress, pod) {
			names = append(names, fmt.Sprintf("%s (%s)", p.Meta.Name, p.Place))
		}
	}
	if len(names) == 0 {
		return nil
	}

	slices.Sort(names)
	effect := "accept"
	if c.PolicyMode() == schema.PolicyAudit {
		effect = "would accept"
	}
	return []string{fmt.Sprintf("endpoints %s only the clients that NetworkPolicy allows: %s; check a client with `poplin explain packet`",
		effect, record.JoinNames(slices.Compact(names)))}
}
