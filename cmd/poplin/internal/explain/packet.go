// Package explain answers `poplin explain`: what becomes of a packet on this node, and where a Service leads.
// It reads nothing itself.
package explain

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor/filters"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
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
	// Checks are those of the subjects.
	Checks []Check
}

// Check returns what a subject does with a packet on one of its paths, or "" if it does not check it. first is the route to the
// packet's destination before any translation, and path what the node's own tables make of it. It also gets the packets that the
// host sends. With drops, the text follows "dropped: " and replaces an earlier reason; without, it becomes a note.
type Check func(packet ruleset.Packet, first ruleset.Hop, path ruleset.Path) (text string, drops bool)

// Explain traces the packet. It is pure if Hop, Clients and Foreign are.
func (p Tracer) Explain() (api.PacketExplanation, error) {
	if p.Query.ToName.Name == "" {
		return p.trace()
	}

	to, notes, err := p.resolveName()
	if err != nil {
		return api.PacketExplanation{}, err
	}

	p.Query.To = to
	out, err := p.trace()
	out.Notes = append(notes, out.Notes...)
	return out, err
}

// trace follows the packet to the address of the query.
func (p Tracer) trace() (api.PacketExplanation, error) {
	to := p.Query.To
	from, packet, err := p.sender()
	if err != nil {
		return api.PacketExplanation{}, err
	}
	family := schema.FamilyOf(to.Address.Addr())
	packet.Destination = to.Address
	packet.Protocol = map[string]schema.Protocol{"tcp": schema.TCP, "udp": schema.UDP, "sctp": schema.SCTP}[to.Protocol]
	if to.Protocol == "icmp" {
		packet.Protocol = filters.ICMP(to.Address.Addr())
	}
	client := packet.Source
	packet.Source = p.arrivingSource(from)
	if !packet.Sent {
		// A packet without a route to its source comes from the underlay.
		packet.Link = cmp.Or(p.Hop(packet.Source).Link, p.Result.Host.Underlay.Link)
		if from.Node == "" {
			packet.Link = cmp.Or(p.ruledLink(packet), packet.Link)
		}
	}
	rules := ruleset.New(p.Tables, family)
	clients, err := p.Clients(packet.Source)
	if err != nil {
		return api.PacketExplanation{}, err
	}
	rules.AddAffinityKeys(clients)
	hops := map[netip.Addr]ruleset.Hop{}
	route := func(a netip.Addr) ruleset.Hop {
		if _, known := hops[a]; !known {
			h := p.Hop(a)
			hops[a] = ruleset.Hop{Local: h.Local, Refused: h.Refused, Link: h.Link, Gateway: h.Gateway, Address: h.Masquerade}
		}
		return hops[a]
	}
	translation := p.foreignTranslation(packet, route(to.Address.Addr()))
	rules.AddTranslation(translation)
	trace, err := rules.Trace(packet, route)
	if err != nil {
		return api.PacketExplanation{}, err
	}
	out := api.PacketExplanation{
		APIVersion: api.APIVersion, Kind: "PacketExplanation", Node: p.Inputs.Node, From: from, To: to.String(),
		Notes: append(p.notes(from, packet), affinityNotes(trace)...),
	}
	hasFamily := func(r netip.Prefix) bool { return schema.FamilyOf(r.Addr()) == family }
	if rules.Missing != "" && slices.ContainsFunc(p.Inputs.Revision.Config.Cluster.PodCIDRs, hasFamily) {
		out.Notes = append(out.Notes, rules.Missing+": services do not work until the daemon has restored it")
	}
	common := commonSteps(trace.Paths)
	out.Steps = apiSteps(trace.Paths[0].Steps[:common])
	for _, w := range trace.Paths {
		path := p.describePath(w, common)
		out.Notes = append(out.Notes, p.applyPolicies(client, packet, w, &path)...)
		out.Notes = append(out.Notes, p.siteNotes(path.Endpoint)...)
		out.Notes = append(out.Notes, p.forwardNotes(packet, w)...)
		out.Notes = append(out.Notes, p.nodePortNotes(packet, w)...)
		out.Notes = append(out.Notes, p.applyForeign(packet, translation, w, &path)...)
		out.Notes = append(out.Notes, p.applyRoutingRules(from, w, &path)...)
		out.Notes = append(out.Notes, p.applyChecks(packet, route, w, &path)...)
		out.Notes = append(out.Notes, inputRuleNotes(from, packet, path)...)
		out.Paths = append(out.Paths, path)
	}
	out.Notes = lists.AppendNew(nil, out.Notes...)
	return out, nil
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

// nodePortNotes says where to continue if a path leads to a node port of another node.
func (p Tracer) nodePortNotes(packet ruleset.Packet, w ruleset.Path) []string {
	peer := p.managedPeer(p.addressOwner(w.Destination.Addr()).Node)
	isNode := peer != nil && slices.Contains(peer.Underlay, w.Destination.Addr())
	if !isNode || w.Outcome != ruleset.Forwarded || w.Translated {
		return nil
	}

	isTarget := func(f services.Frontend) bool {
		return f.Kind == services.NodePort && f.Port == w.Destination.Port() && f.Protocol == packet.Protocol
	}
	for _, s := range p.Result.Services {
		if slices.ContainsFunc(s.Frontends, isTarget) {
			return []string{fmt.Sprintf("%s chooses the endpoint of this node port and sees the source %s, so run the command there, too",
				peer.Name, w.Source)}
		}
	}
	return nil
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

// describePath describes a path without the steps that all paths share.
func (p Tracer) describePath(w ruleset.Path, common int) api.PacketPath {
	out := api.PacketPath{
		Share: w.Share, Outcome: string(w.Outcome), Reason: p.reason(w), Destination: w.Destination, Endpoint: p.addressOwner(w.Destination.Addr()),
		Translated: w.Translated, Source: w.Source, Masqueraded: w.Masqueraded, Steps: apiSteps(w.Steps[common:]),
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
func commonSteps(paths []ruleset.Path) int {
	same := func(i int) bool {
		return !slices.ContainsFunc(paths, func(w ruleset.Path) bool {
			return i >= len(w.Steps) || w.Steps[i].Rule != paths[0].Steps[i].Rule || w.Steps[i].Verdict != paths[0].Steps[i].Verdict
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

// notes returns what the trace on this node does not cover.
func (p Tracer) notes(from api.PacketEnd, packet ruleset.Packet) []string {
	var out []string
	switch {
	case from.Pod != "" && from.Address == packet.Destination.Addr():
		out = append(out, "the packet does not leave the pod, so the rules of this node do not apply")
	case from.Node != "" && from.Node != p.Inputs.Node:
		out = append(out, fmt.Sprintf("this is the path on %s; the rules of %s apply first, so run the command there, too", p.Inputs.Node, from.Node))
	case from.Pod != "" && !packet.Sent && !p.podUp(from.Pod):
		out = append(out, fmt.Sprintf("pod %s has no interface yet", from.Pod))
	}

	if from.Address != packet.Source {
		out = append(out, fmt.Sprintf("%s masquerades the packet, so it arrives from %s, and no selector matches its source",
			from.Node, packet.Source))
	}
	return out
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
