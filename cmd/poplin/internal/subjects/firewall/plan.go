package firewall

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/rules"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/table"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	// shownNames limits the clients or ports in one line of a plan, and shownLines the lines.
	shownNames = 8
	shownLines = 50
)

// AddToPlan adds the clients that lose access on any node, and the programs whose ports close or open.
func (s *Survey) AddToPlan(ctx context.Context, plan *api.Plan, change contract.Change) {
	before, after := change.Before, change.After
	if !rules.MayChangeAccess(before, after) {
		return
	}
	all := s.collect(ctx, topicClients)

	var losses, others []api.Consequence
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

	firstHarmless := slices.IndexFunc(plan.Consequences, func(c api.Consequence) bool { return c.Severity != api.Harmful })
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
	if step.Before.Mode == schema.FirewallAudit && step.After.Enforces() {
		notes = append(notes, describeAudit(a.Host.Node, a.Ports.RecordedSince))
	}
	return notes
}

// describeAudit says how far back the audit of a node knows the clients. since is zero if the node cannot read its record.
func describeAudit(node string, since time.Time) string {
	switch age := time.Since(since); {
	case since.IsZero():
		return fmt.Sprintf("the age of the audit of %s is not known; it knows no clients from before the last boot", node)
	case age < table.Memory-time.Minute:
		const young = "the audit of %s began only %s ago, so it may lack clients such as nightly jobs; a boot starts it again"
		return fmt.Sprintf(young, node, max(age, 0).Round(time.Second))
	}
	return "an audit knows the clients of the last 24 hours"
}

func shorten(list []api.Consequence) []api.Consequence {
	omitted := len(list) - shownLines
	if omitted <= 0 {
		return list
	}

	rest := api.Consequence{What: "firewall: " + schema.Plural(omitted, "more line"), Omitted: omitted, Severity: list[0].Severity}
	return append(list[:shownLines], rest)
}

// lostClients returns a line for each port that a client uses, or has used during the audit, and can no longer reach.
func lostClients(step rules.Step, a answer) []api.Consequence {
	// destination has an address only if the host routes the packets.
	type destination struct {
		port    schema.Ports
		address netip.Addr
	}
	lost := map[destination][]hostfit.RoutedClient{}

	forHost := lists.Map(a.Host.Clients, func(c hostfit.Client) hostfit.RoutedClient { return hostfit.RoutedClient{Client: c} })
	for _, c := range slices.Concat(forHost, a.Host.RoutedClients) {
		if p := access.RoutedPacketOf(c); step.Before.Drops(p) || !step.After.Drops(p) {
			continue
		}

		to := destination{port: access.Port(c.Protocol, c.Port)}
		if c.Bridge != "" {
			to.address = c.To
		}
		lost[to] = append(lost[to], c)
	}

	var out []api.Consequence
	inOrder := func(a, b destination) int { return cmp.Or(a.address.Compare(b.address), comparePorts(a.port, b.port)) }

	for _, to := range slices.SortedFunc(maps.Keys(lost), inOrder) {
		if port := describeLost(a.Ports.Ports, lost[to]); port != "" {
			what := fmt.Sprintf("%s: %s loses %s", a.Host.Node, port, clientNames(lost[to]))
			out = append(out, api.Consequence{What: schema.Printable(what), Severity: api.Harmful})
		}
	}
	return out
}

// describeLost names the port of some clients with its program. It returns "" for packets that nobody has wanted.
func describeLost(rows []view.Port, clients []hostfit.RoutedClient) string {
	c := clients[0]
	port := access.Port(c.Protocol, c.Port)

	row := slices.IndexFunc(rows, func(p view.Port) bool {
		return portsOf(p) == port && slices.ContainsFunc(clients, func(c hostfit.RoutedClient) bool { return isRowOf(p, c) })
	})

	switch {
	case c.Bridge != "":
		return fmt.Sprintf("%s of %s (%s)", port, c.To, destinationName(c.Bridge))
	case row >= 0:
		return fmt.Sprintf("%s (%s)", port, cmp.Or(rows[row].Program, "no listener"))
	case c.Protocol == schema.TCP || c.Protocol == schema.SCTP:
		return fmt.Sprintf("%s (no listener)", port)
	}
	return ""
}

func clientNames(clients []hostfit.RoutedClient) string {
	slices.SortFunc(clients, func(a, b hostfit.RoutedClient) int {
		return cmp.Or(a.Address.Compare(b.Address), cmp.Compare(a.Link, b.Link))
	})
	names := lists.Map(clients, func(c hostfit.RoutedClient) string { return view.Denial{Address: c.Address, Link: c.Link}.Client() })

	return text.JoinFirst(slices.Compact(names), shownNames, ", ")
}

// changedPorts returns a line for the ports of programs that close for all, and one for closed ones that open.
func changedPorts(step rules.Step, a answer) []api.Consequence {
	isClosed := func(r access.Ruleset, p view.Port) bool {
		verdict, _ := judge(r, p)
		return r.Enforces() && verdict == view.Closed
	}

	var closed, opened, openedToSome []string
	for _, p := range lists.Filter(a.Ports.Ports, func(p view.Port) bool { return p.Bridge == "" }) {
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

	var out []api.Consequence
	add := func(verb string, ports []string) {
		if len(ports) > 0 {
			what := fmt.Sprintf("%s: the firewall %s %s", a.Host.Node, verb, text.JoinFirst(ports, shownNames, ", "))
			out = append(out, api.Consequence{What: schema.Printable(what), Severity: api.Warning})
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
			return g.Kind != access.Entry && slices.Contains(g.Ports, portsOf(p))
		})
	}
	return isUsedBy(step.Before) && !isUsedBy(step.After)
}

func portText(p view.Port) string {
	return fmt.Sprintf("%s (%s)", portsOf(p), cmp.Or(p.Program, "unknown"))
}
