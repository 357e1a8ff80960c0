package firewall

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/rules"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	// shownNames limits the clients or ports in one line of a plan, and shownLines the lines.
	shownNames = 8
	shownLines = 50
)

// MayChangeAccess reports whether a step changes the Cluster or a Node while some node enforces before or after it.
func MayChangeAccess(before, after *schema.Config) bool {
	enforces := func(c *schema.Config) bool {
		isEnforcing := func(n *schema.Node) bool { return n.Firewall.Mode == schema.FirewallEnforce }
		return c.Cluster.Firewall.Mode == schema.FirewallEnforce || slices.ContainsFunc(c.Nodes, isEnforcing)
	}
	return (enforces(before) || enforces(after)) && !rollout.SameNetwork(before, after)
}

// AddToPlan adds the clients that lose access on any node, and the programs whose ports close or open.
func (s *Survey) AddToPlan(ctx context.Context, plan *api.Plan, before, after *schema.Config) {
	if !MayChangeAccess(before, after) {
		return
	}
	all := s.collect(ctx, topicClients)

	var losses, others []planner.Consequence
	for _, a := range all.answers {
		node := a.Host.Node
		if !rollout.IsMember(after, node) {
			continue
		}

		step := rules.Step{Before: access.Compile(before, nil, a.Host), After: access.Compile(after, nil, a.Host)}
		losses = append(losses, lostClients(step, a)...)
		others = append(others, changedPorts(step, a)...)
		plan.Notes = lists.AppendNew(plan.Notes, lists.Map(notesOn(step, a), schema.Printable)...)

		if reason := rules.CheckHost(before, after, a.Host); reason != "" && node != plan.Node {
			plan.Notes = append(plan.Notes, schema.Printable(node+" will hold the revision back: "+reason))
		}
	}

	firstHarmless := slices.IndexFunc(plan.Consequences, func(c planner.Consequence) bool { return c.Severity != planner.Harmful })
	if firstHarmless < 0 {
		firstHarmless = len(plan.Consequences)
	}
	plan.Consequences = slices.Insert(plan.Consequences, firstHarmless, slices.Concat(shorten(losses), shorten(others))...)

	for _, reason := range all.incomplete {
		plan.Notes = append(plan.Notes, schema.Printable("clients that the firewall would deny may be missing: "+reason))
	}
}

// notesOn returns why the plan for a node may not come true.
func notesOn(step rules.Step, a answer) (notes []string) {
	if a.Ports.SwitchedOff != "" {
		notes = append(notes, fmt.Sprintf("the firewall of %s stays off while %s exists", a.Host.Node, a.Ports.SwitchedOff))
	}
	if !step.Before.IsOn() && step.After.Enforces() {
		notes = append(notes, "without an audit, only the clients that are connected now are known; consider mode: audit first")
	}
	return notes
}

func shorten(list []planner.Consequence) []planner.Consequence {
	omitted := len(list) - shownLines
	if omitted <= 0 {
		return list
	}

	rest := planner.Consequence{What: "firewall: " + schema.Plural(omitted, "more line"), Omitted: omitted, Severity: list[0].Severity}
	return append(list[:shownLines], rest)
}

// lostClients returns a line for each port that a client uses, or has used during the audit, and can no longer reach.
func lostClients(step rules.Step, a answer) []planner.Consequence {
	lost := map[schema.Ports][]netip.Addr{}
	dialled := map[schema.Ports]netip.Addr{}

	for _, c := range lists.Filter(a.Host.Clients, step.Denies) {
		port := access.Port(c.Protocol, c.Port)
		lost[port] = append(lost[port], c.Address)
		dialled[port] = c.To
	}

	var out []planner.Consequence
	for _, port := range slices.SortedFunc(maps.Keys(lost), comparePorts) {
		hasPort := func(p view.Port) bool {
			return p.Access != view.Local && access.Port(protocolOf(p), p.Port) == port && isOn(p, dialled[port])
		}

		p := lists.First(a.Ports.Ports, hasPort)
		if p.Port == 0 && port.Protocol == schema.UDP { // conntrack also has the datagrams that nobody wanted
			continue
		}

		slices.SortFunc(lost[port], netip.Addr.Compare)
		clients := text.JoinFirst(lists.Map(slices.Compact(lost[port]), netip.Addr.String), shownNames, ", ")

		what := fmt.Sprintf("%s: %s (%s) loses %s", a.Host.Node, port, cmp.Or(p.Program, "no listener"), clients)
		out = append(out, planner.Consequence{What: schema.Printable(what), Severity: planner.Harmful})
	}
	return out
}

// changedPorts returns a line for the ports of programs that close for all, and one for closed ones that open.
func changedPorts(step rules.Step, a answer) []planner.Consequence {
	isClosed := func(r access.Ruleset, p view.Port) bool {
		verdict, _ := judge(r, p)
		return r.Enforces() && verdict == view.Closed
	}

	var closed, opened, openedToSome []string
	for _, p := range a.Ports.Ports {
		verdict, _ := judge(step.After, p)

		switch was, is := isClosed(step.Before, p), isClosed(step.After, p); {
		case is && !was && !isGoing(step, p):
			closed = append(closed, portText(p))
		case was && step.After.Enforces() && verdict == view.Some:
			openedToSome = append(openedToSome, portText(p))
		case was && !is:
			opened = append(opened, portText(p))
		}
	}

	var out []planner.Consequence
	add := func(verb string, ports []string) {
		if len(ports) > 0 {
			what := fmt.Sprintf("%s: the firewall %s %s", a.Host.Node, verb, text.JoinFirst(ports, shownNames, ", "))
			out = append(out, planner.Consequence{What: schema.Printable(what), Severity: planner.Warning})
		}
	}

	add("closes", closed)
	add("opens", opened)
	add("opens, only to some clients,", openedToSome)
	return out
}

// isGoing reports whether a port closes only because the documents no longer use it.
func isGoing(step rules.Step, p view.Port) bool {
	isUsedBy := func(r access.Ruleset) bool {
		return slices.ContainsFunc(r.Grants, func(g access.Grant) bool {
			return g.Kind != access.Entry && slices.Contains(g.Ports, access.Port(protocolOf(p), p.Port))
		})
	}
	return isUsedBy(step.Before) && !isUsedBy(step.After)
}

func portText(p view.Port) string {
	return fmt.Sprintf("%d/%s (%s)", p.Port, p.Protocol, cmp.Or(p.Program, "unknown"))
}
