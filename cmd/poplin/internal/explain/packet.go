// Package explain answers `poplin explain`: what becomes of a packet, and where a Service leads. It reads nothing itself.
//
// The verdict on a packet is that of package reach, which also says which nodes get the packet, and with which addresses.
// This package adds what the kernel of this node does with it.
package explain

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Tracer has everything that the explanation of a packet depends on.
type Tracer struct {
	round.Snapshot
	Query  api.PacketQuery
	Tables reconciler.State // as observed
	Facts  hostfit.Facts    // for the routing rules of the host
	Zone   *discovery.Table // for DNS names; may be nil
	Hop    func(netip.Addr) linux.NextHop
	// Clients returns the session affinity entries of a client.
	Clients func(netip.Addr) (ruleset.AffinityKeys, error)
	Foreign ForeignRules
	// LegacyTables returns the tables of iptables-legacy. It may be nil.
	LegacyTables func(schema.Family) []string
	// Pods lists the pods of all nodes.
	Pods      func(api.ListQuery) (api.Pods, error)
	Firewalls reach.Firewalls
	// Checks are those of the subjects.
	Checks []Check
}

// Check returns what a subject does with a packet on one of its paths, or "" if it does not check it. first is the route to the
// packet's destination before any translation, and path what the node's own tables make of it. It also gets the packets that the
// host sends. With drops, the text follows "dropped: " and replaces an earlier reason; without, it becomes a note.
type Check func(packet ruleset.Packet, first ruleset.Hop, path ruleset.Path) (text string, drops bool)

// Explain gives the verdict of the whole cluster, and traces the packets that pass this node. It is pure if the functions
// of the Tracer are.
func (p Tracer) Explain() (api.PacketExplanation, error) {
	q, err := p.question()
	if err != nil {
		return api.PacketExplanation{}, err
	}

	answer := p.ask(q)
	if hops := hopsOf(answer[0]); len(hops) > 0 && hops[0].Destination.IsValid() {
		p.Query.To = targetOf(hops[0].Destination, hops[0].Protocol)
	}

	from, _, err := p.sender()
	if err != nil {
		return api.PacketExplanation{}, err
	}

	out := api.PacketExplanation{
		APIVersion: api.APIVersion, Kind: "PacketExplanation", Node: p.Inputs.Node, From: from, To: cmp.Or(q.title, p.Query.To.String()),
		Reach: answer.API(), Steps: []api.PacketStep{}, Paths: []api.PacketPath{}, Notes: q.notes,
	}

	arrivals, note := p.arrivals(answer), ""
	if len(arrivals) == 0 {
		arrivals, note = p.assumedArrival(from, answer)
	}
	if len(arrivals) == 0 {
		out.Notes = append(out.Notes, p.absenceNote(answer))
		return out, nil
	}

	if note != "" {
		out.Notes = append(out.Notes, note)
	}
	out.Notes = append(out.Notes, p.arrivalNotes(arrivals, answer)...)
	return out, p.traceAll(arrivals, &out)
}

// traceAll adds the paths of all packets that this node gets. It takes the packets for equally likely.
func (p Tracer) traceAll(arrivals []arrival, out *api.PacketExplanation) error {
	tables := map[schema.Family]*ruleset.Table{}
	for _, a := range arrivals {
		family := schema.FamilyOf(a.Destination.Addr())
		if tables[family] == nil {
			tables[family] = ruleset.New(p.Tables, family)
		}

		p.Query.To = targetOf(a.Destination, a.Protocol)
		if err := p.trace(a, tables[family], out); err != nil {
			return err
		}
	}

	common := commonSteps(out.Paths)
	out.Steps = append(out.Steps, out.Paths[0].Steps[:common]...)
	for i := range out.Paths {
		out.Paths[i].Steps = out.Paths[i].Steps[common:]
		out.Paths[i].Share /= float64(len(arrivals))
	}

	out.Notes, out.Warnings = lists.AppendNew(nil, out.Notes...), lists.AppendNew(nil, out.Warnings...)
	return nil
}

// packetOf returns the packet of an arrival, and its sender as this node sees it.
func (p Tracer) packetOf(a arrival) (api.PacketEnd, ruleset.Packet, error) {
	packet := ruleset.Packet{Protocol: a.Protocol, Source: a.Source, Destination: a.Destination, Sent: a.IsSent}
	if a.IsSent {
		from, sent, err := p.sender()
		if !sent.Sent { // it is not the first of several senders
			from, sent, err = p.hostSender()
		}
		packet.Source = sent.Source
		return from, packet, err
	}

	// A packet without a route to its source comes from the underlay.
	from := p.addressOwner(a.Source)
	packet.Link = cmp.Or(p.Hop(a.Source).Link, p.Result.Host.Underlay.Link)
	if from.Node == "" {
		packet.Link = cmp.Or(p.ruledLink(packet), packet.Link)
	}
	return from, packet, nil
}

// trace adds the paths of one packet through the rules and routes of this node.
func (p Tracer) trace(a arrival, rules *ruleset.Table, out *api.PacketExplanation) error {
	from, packet, err := p.packetOf(a)
	if err != nil {
		return err
	}

	clients, err := p.Clients(packet.Source)
	if err != nil {
		return err
	}
	rules.AddAffinityKeys(clients)

	route := p.cachedRoutes()
	translation := p.foreignTranslation(packet, route(a.Destination.Addr()))
	rules.AddTranslation(translation)

	trace, err := rules.Trace(packet, route)
	if err != nil {
		return err
	}

	out.Notes = slices.Concat(out.Notes, p.senderNotes(from, packet), affinityNotes(trace))
	hasFamily := func(r netip.Prefix) bool { return r.Addr().Is4() == packet.Source.Is4() }
	if rules.Missing != "" && slices.ContainsFunc(p.Inputs.Revision.Config.Cluster.PodCIDRs, hasFamily) {
		out.Notes = append(out.Notes, rules.Missing+": services do not work until the daemon has restored it")
	}

	for _, w := range trace.Paths {
		path := p.describePath(w)
		out.Notes = append(out.Notes, p.applyPolicies(a, w, &path)...)
		out.Notes = append(out.Notes, p.siteNotes(path.Endpoint)...)
		out.Notes = append(out.Notes, p.forwardNotes(packet, w)...)
		out.Notes = append(out.Notes, p.applyForeign(packet, translation, w, &path)...)
		out.Notes = append(out.Notes, p.applyRoutingRules(from, w, &path)...)
		out.Notes = append(out.Notes, p.applyChecks(packet, route, w, &path)...)
		out.Notes = append(out.Notes, inputRuleNotes(from, packet, path)...)

		if warning := p.applyVerdict(a, w, &path); warning != "" {
			out.Warnings = append(out.Warnings, warning)
		}
		out.Paths = append(out.Paths, path)
	}
	return nil
}

// cachedRoutes returns a function that looks up each route once.
func (p Tracer) cachedRoutes() func(netip.Addr) ruleset.Hop {
	hops := map[netip.Addr]ruleset.Hop{}
	return func(a netip.Addr) ruleset.Hop {
		if _, known := hops[a]; !known {
			h := p.Hop(a)
			hops[a] = ruleset.Hop{Local: h.Local, Refused: h.Refused, Link: h.Link, Gateway: h.Gateway, Address: h.Masquerade}
		}
		return hops[a]
	}
}

// siteNotes warns that a packet to the private address of a node stays at this site, where another host may have that address.
func (p Tracer) siteNotes(to api.PacketEnd) []string {
	peer := p.Result.View.Peer(to.Node)
	if peer == nil || len(peer.Inner) == 0 || !to.Address.IsPrivate() || !slices.Contains(peer.Underlay, to.Address) {
		return nil
	}
	return []string{fmt.Sprintf("%s leads to %s only within its site; all sites reach that host at %s", to.Address, to.Node, peer.Inner[0])}
}

// forwardNotes names the device if a path leads to a forward of another node.
func (p Tracer) forwardNotes(packet ruleset.Packet, w ruleset.Path) []string {
	device := p.Result.Outside.Forwards.Destination(packet.Protocol, w.Destination)
	if device == w.Destination {
		return nil
	}
	return []string{fmt.Sprintf("%s forwards %s to %s", p.addressOwner(w.Destination.Addr()).Node, w.Destination, device)}
}

// inputRuleNotes warns that a firewall's rule for a port does not stop an outside client whose packet is translated.
func inputRuleNotes(from api.PacketEnd, packet ruleset.Packet, path api.PacketPath) []string {
	if packet.Sent || from.Pod != "" || !path.Translated {
		return nil
	}

	const remedy = "spec.firewall can restrict the port"
	switch {
	case path.Outcome == string(ruleset.Forwarded):
		return []string{"input rules of a firewall do not apply, because the packet is translated and forwarded; " + remedy}
	case path.Outcome == string(ruleset.Delivered) && path.Destination != packet.Destination:
		return []string{fmt.Sprintf("input rules for %s do not apply, because the packet is translated to %s first; %s",
			packet.Destination, path.Destination, remedy)}
	}
	return nil
}

// describePath describes a path with all its steps.
func (p Tracer) describePath(w ruleset.Path) api.PacketPath {
	out := api.PacketPath{
		Share: w.Share, Outcome: string(w.Outcome), Reason: p.reason(w), Destination: w.Destination,
		Endpoint:   p.addressOwner(w.Destination.Addr()),
		Translated: w.Translated, Source: w.Source, Masqueraded: w.Masqueraded, Steps: apiSteps(w.Steps),
	}
	if w.Outcome == ruleset.Forwarded {
		out.Link = w.Hop.Link
		if w.Hop.Gateway.IsValid() {
			out.Gateway = &w.Hop.Gateway
		}
	}
	return out
}

// applyChecks marks a path as dropped if a subject drops the packet. It returns notes with the rules of those that let it pass.
func (p Tracer) applyChecks(
	packet ruleset.Packet, route func(netip.Addr) ruleset.Hop, w ruleset.Path, out *api.PacketPath,
) (notes []string) {
	for _, check := range p.Checks {
		switch text, drops := check(packet, route(packet.Destination.Addr()), w); {
		case drops:
			out.Outcome = string(ruleset.Dropped)
			out.Reason = text
		case text != "":
			notes = append(notes, text)
		}
	}
	return notes
}

// commonSteps returns how many initial steps all paths share.
func commonSteps(paths []api.PacketPath) int {
	same := func(i int) bool {
		first := paths[0].Steps[i]
		return !slices.ContainsFunc(paths, func(w api.PacketPath) bool {
			return i >= len(w.Steps) || w.Steps[i].Rule != first.Rule || w.Steps[i].Verdict != first.Verdict
		})
	}
	n := 0
	for n < len(paths[0].Steps) && same(n) {
		n++
	}
	return n
}

func apiSteps(list []ruleset.Step) []api.PacketStep {
	out := make([]api.PacketStep, len(list))
	for i, s := range list {
		out[i] = api.PacketStep{Hook: s.Hook, Chain: s.Chain, Rule: s.Rule, Verdict: s.Verdict}
		for _, f := range s.Found {
			out[i].Elements = append(out[i].Elements, api.PacketElement{
				Set: string(f.Element.Set), Key: keyText(f.Element), Group: f.Group.Name, Origin: api.Origin(f.Group.Origin),
			})
		}
	}
	return out
}

// keyText returns the key of an element as it appears in e.String.
func keyText(e object.Element) string {
	_, text, _ := strings.Cut(e.String(), "{ ")
	key, _, _ := strings.Cut(strings.TrimSuffix(text, " }"), " : ")
	return key
}

// senderNotes says why the sender's packet may not take the path.
func (p Tracer) senderNotes(from api.PacketEnd, packet ruleset.Packet) []string {
	switch {
	case from.Pod != "" && from.Address == packet.Destination.Addr():
		return []string{"the packet does not leave the pod, so the rules of this node do not apply"}
	case from.Pod != "" && from.Node == p.Inputs.Node && !packet.Sent && !p.podUp(from.Pod):
		return []string{fmt.Sprintf("pod %s has no interface yet", from.Pod)}
	}
	return nil
}

// affinityNotes reports existing or new session affinity of the client.
func affinityNotes(trace ruleset.Trace) []string {
	for _, w := range trace.Paths {
		for _, s := range w.Steps {
			for _, f := range s.Found {
				switch f.Element.Set {
				case object.SetAffinity:
					return []string{"session affinity: earlier connections of the client went to this endpoint"}
				case object.SetSticky:
					return []string{"session affinity: later connections of the client go to the same endpoint"}
				}
			}
		}
	}
	return nil
}
