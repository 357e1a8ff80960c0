package plan

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// maxConnectionLines limits the consequences that AddConnections adds for each severity.
const maxConnectionLines = 30

// severities are in the order of a plan.
var severities = []api.Severity{api.Harmful, api.Warning, api.Info}

// AddConnections lists the connections that end or begin. Most of them follow from a consequence that the plan has
// already, such as a changed policy or a removed port. The others get a consequence of their own: they take another way,
// and meet a rule that has not changed.
func AddConnections(p *api.Plan, before, after *reach.Network) {
	differences, isComplete := reach.Compare(before, after)
	if !isComplete {
		p.Notes = append(p.Notes, "the change concerns too many pairs of clients and servers to try them all, so connections "+
			"that end only because they take another way may be missing")
	}

	hasHarm := slices.ContainsFunc(p.Consequences, func(c api.Consequence) bool { return c.Severity == api.Harmful })

	var lines []*connectionLine
	byText := map[connectionText]*connectionLine{}
	for _, d := range differences {
		p.Connections = append(p.Connections, d.ConnectionChange)

		text := textOf(d)
		isUnexplained := d.Ends && text.severity == api.Harmful && !hasHarm
		if d.Incidental || !d.IsIndirect && !d.Exposes && !isUnexplained {
			continue
		}

		if byText[text] == nil {
			byText[text] = &connectionLine{connectionText: text, reason: d.Reason}
			lines = append(lines, byText[text])
		}
		byText[text].targets = append(byText[text].targets, targetText(d))
	}

	for _, severity := range severities {
		addLines(p, severity, lists.Filter(lines, func(l *connectionLine) bool { return l.severity == severity }))
	}
	slices.SortStableFunc(p.Consequences, func(a, b api.Consequence) int {
		return cmp.Compare(slices.Index(severities, a.Severity), slices.Index(severities, b.Severity))
	})
}

// networkOf returns the network of a round's result.
func networkOf(c *schema.Config, r round.Result, firewalls reach.Firewalls) *reach.Network {
	return reach.New(reach.Inputs{Config: c, View: r.View, Underlay: r.Host.Underlay.Addresses, Firewalls: firewalls, AssumesReady: true})
}

// connectionText has the words that several targets can share.
type connectionText struct {
	severity      api.Severity
	clients, verb string
	cause         reach.Cause
	// because introduces the reason.
	because string
}

// connectionLine is a sentence about connections. reason is that of the first target.
type connectionLine struct {
	connectionText
	targets []string
	reason  string
}

func addLines(p *api.Plan, severity api.Severity, lines []*connectionLine) {
	for _, l := range lines[:min(len(lines), maxConnectionLines)] {
		what := fmt.Sprintf("%s %s %s%s%s", l.clients, l.verb, record.JoinNames(l.targets), l.because, l.reason)
		p.Consequences = append(p.Consequences, api.Consequence{What: what, Severity: severity})
	}

	if omitted := len(lines) - maxConnectionLines; omitted > 0 {
		what := fmt.Sprintf("connections end or begin in %d more cases", omitted)
		p.Consequences = append(p.Consequences, api.Consequence{What: what, Omitted: omitted, Severity: severity})
	}
}

// textOf judges a difference. An end is harmful unless it is in doubt. So is a way of the internet around a rule. A new
// public port is what its document asks for, so it is only a warning. A difference at one entry node is in doubt, because
// the client may use another node. An end is also harmful if only endpoints with doubtful probes remain.
func textOf(d reach.Difference) connectionText {
	if d.Exposes {
		d.Pods, d.Nodes = nil, nil // they had other ways
	}

	t := connectionText{severity: api.Warning, clients: clientsText(d.ConnectionChange), cause: d.Cause, because: ": "}
	if !d.Ends {
		t.because = "; until now, "
	}

	isCertain := d.Before != api.Unknown && d.After != api.Unknown && (d.To.Via == "" || d.Bypasses)
	isCertain = isCertain || d.Before == api.Passes && d.Cause == reach.DoubtfulProbe && d.To.Via == ""
	switch {
	case !isCertain && len(d.Pods)+len(d.Addresses) == 0:
		t.severity = api.Info
	case isCertain && (d.Ends || (!d.Exposes || d.Bypasses) && slices.ContainsFunc(d.Addresses, isPublic)):
		t.severity = api.Harmful
	}

	switch {
	case d.Ends && d.After == api.Fails:
		t.verb = "can no longer reach"
	case d.Ends && d.After == api.Partly:
		t.verb = "can no longer reach some endpoints of"
	case d.Ends:
		t.verb = "may no longer reach"
	case d.After == api.Passes:
		t.verb = "can now reach"
	case d.After == api.Partly:
		t.verb = "can now reach some endpoints of"
	default:
		t.verb = "may now reach"
	}
	return t
}

// isPublic reports whether a range stands for much of the internet, and not for the network of some office.
func isPublic(r api.AddressRange) bool {
	bits := r.First.BitLen()
	for !netip.PrefixFrom(r.First, bits).Contains(r.Last) {
		bits--
	}
	return changes.IsWide(netip.PrefixFrom(r.First, bits).Masked())
}

func clientsText(c api.ConnectionChange) string {
	var parts []string
	if len(c.Pods) > 0 {
		parts = append(parts, record.JoinNames(c.Pods))
	}

	// A node port differs from node to node only in the node that dials itself, so its nodes get no names.
	switch {
	case len(c.Nodes) > 0 && c.To.Node != "" && len(c.Pods)+len(c.Addresses) > 0:
		parts = append(parts, "nodes")
	case len(c.Nodes) == 1:
		parts = append(parts, "node "+c.Nodes[0])
	case len(c.Nodes) > 1:
		parts = append(parts, "the nodes "+record.JoinNames(c.Nodes))
	}

	if slices.ContainsFunc(c.Addresses, isPublic) {
		parts = append(parts, "the internet")
	} else if len(c.Addresses) > 0 {
		parts = append(parts, record.JoinNames(lists.Map(c.Addresses, api.AddressRange.String)))
	}

	slices.Reverse(parts) // the widest clients first
	return strings.Join(parts, " and ")
}

func targetText(d reach.Difference) string {
	ports := fmt.Sprint(d.To.Port)
	if d.To.LastPort > 0 {
		ports += fmt.Sprint("-", d.To.LastPort)
	}

	switch {
	case d.To.Outside.First.IsValid():
		return fmt.Sprintf("port %s/%s of %s", ports, d.To.Protocol, d.To.Outside)
	case d.To.LastPort > 0:
		return fmt.Sprintf("%s:%s/%s", d.To.Node, ports, d.To.Protocol)
	}
	return d.Target.String()
}
