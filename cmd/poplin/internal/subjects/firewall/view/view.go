// Package view shows what is open on the hosts.
package view

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	// shownItems limits the rules and the denied clients of a port in the text, and shownSessions its sessions.
	shownItems    = 3
	shownSessions = 20
)

// View is `poplin status ports`.
var View = display.View{
	Position: 1,
	Name:     ReportName, Help: "what is open on all nodes: each port, its program, who may\nreach it, and who was denied",
	Read: read,
}

func read(ctx context.Context, client *api.Client) (display.Screen, error) {
	p, err := api.ReadReport[Ports](ctx, client, ReportName)
	return display.NewScreen(p, "", func(w io.Writer) error { return write(w, p, time.Now()) }), err
}

func write(w io.Writer, p Ports, now time.Time) error {
	t := display.NewTable(w)
	for _, n := range p.Nodes {
		writeNode(t, n, now)
		fmt.Fprintln(t)
	}

	if slices.ContainsFunc(p.Nodes, func(n NodePorts) bool { return n.Mode != schema.FirewallOff }) {
		fmt.Fprintln(t, "Local containers, pods and guests also reach every port, by the links inside.")
		fmt.Fprintln(t, "Of these, only guests reach a restricted SSH without an entry.")
	}
	fmt.Fprintln(t, "Containers with their own address on the LAN (macvlan) are not listed or filtered.")
	fmt.Fprintln(t, "Another firewall, on the host or in front of it, may close more ports.")

	for _, reason := range p.Incomplete {
		display.Printf(t, "The list is incomplete: %s.\n", reason)
	}
	return t.Flush()
}

func writeNode(t io.Writer, n NodePorts, now time.Time) {
	switch {
	case n.SwitchedOff != "":
		display.Printf(t, "%s: firewall off, because %s exists\n", n.Node, n.SwitchedOff)
	case n.Mode == schema.FirewallOff && n.Mismatch != "":
		display.Printf(t, "%s: firewall off (Poplin closes no port)\n", n.Node)
	case n.Mode == schema.FirewallOff:
		display.Printf(t, "%s: firewall off (Poplin closes no port; set spec.firewall.mode to audit)\n", n.Node)
	case n.Mode == schema.FirewallAudit:
		display.Printf(t, "%s: firewall audit (all ports are still open; the table shows what enforce would do)\n", n.Node)
	default:
		display.Printf(t, "%s: firewall %s\n", n.Node, n.Mode)
	}
	if n.Mismatch != "" {
		display.Printf(t, "Not as in the documents: %s\n", n.Mismatch)
	}

	if n.Mode == schema.FirewallAudit {
		fmt.Fprintln(t, "PORT\tADDRESS\tPROGRAM\tWOULD BE OPEN TO\tBECAUSE OF\tWOULD BE DENIED")
	} else {
		fmt.Fprintln(t, "PORT\tADDRESS\tPROGRAM\tOPEN TO\tBECAUSE OF\tDENIED")
	}

	var forAll []Rule
	for ports := n.Ports; len(ports) > 0; {
		p := ports[0]
		forAll = lists.AppendNew(forAll, lists.Filter(p.Rules, func(r Rule) bool { return r.AllPorts })...)

		count := 1
		for count < len(ports) && ports[count].continues(ports[count-1]) {
			count++
		}
		ports = ports[count:]

		port := fmt.Sprintf("%d/%s", p.Port, p.Protocol)
		switch {
		case p.Port == 0:
			port = p.Protocol
		case count > 1:
			port = fmt.Sprintf("%d-%d/%s", p.Port, int(p.Port)+count-1, p.Protocol)
		}

		who, why := p.describeRules()
		addresses := text.JoinFirst(lists.Map(p.Addresses, netip.Addr.String), 2, ",")
		display.Printf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", port, cmp.Or(addresses, "*"),
			display.OrDash(p.User()), who, display.OrDash(why), display.OrDash(p.describeDenials(now)))
	}

	writeNotes(t, n, forAll, now)
}

// writeNotes writes the lines below the table of a node. forAll has the rules that open all ports.
func writeNotes(t io.Writer, n NodePorts, forAll []Rule, now time.Time) {
	for _, p := range n.Ports {
		if len(p.Sessions) > 0 {
			clients := text.JoinFirst(lists.Map(p.Sessions, netip.Addr.String), shownSessions, ", ")
			display.Printf(t, "Still connected to SSH on port %d, although no longer allowed: %s\n", p.Port, clients)
		}
	}

	for _, r := range forAll {
		display.Printf(t, "All ports are open to %s: %s\n", r.From, r.describe())
	}
	if len(n.Inside) > 0 {
		display.Printf(t, "Links inside: %s\n", strings.Join(n.Inside, ", "))
	}
	if n.Mode == schema.FirewallAudit && !n.RecordedSince.IsZero() {
		display.Printf(t, "The audit has the clients of the last %s.\n", display.Ago(now, n.RecordedSince))
	}
}

// continues reports whether a port can share the row of the one before it, as those of a published range do.
func (p Port) continues(before Port) bool {
	isSameUse := p.Protocol == before.Protocol && p.User() == before.User() && slices.Equal(p.Addresses, before.Addresses)
	isSameAccess := p.Access == before.Access && slices.Equal(p.Rules, before.Rules) && len(p.Denied)+len(before.Denied) == 0

	return p.Port == before.Port+1 && isSameUse && isSameAccess
}

// User names the program with its project.
func (p Port) User() string {
	if p.Project == "" {
		return p.Program
	}
	return p.Program + " of project " + p.Project
}

func (p Port) describeRules() (who, why string) {
	switch p.Access {
	case Local:
		return "this host", ""
	case Unfiltered:
		return "unknown", ""
	case Closed:
		return "nobody", ""
	}

	var senders, reasons []string
	for _, r := range p.Rules {
		if !r.AllPorts {
			senders = lists.AppendNew(senders, r.From)
			reasons = lists.AppendNew(reasons, r.describe())
		}
	}

	if len(senders) == 0 {
		return "only those below", ""
	}
	return strings.Join(text.Shorten(senders, shownItems), "; "), strings.Join(text.Shorten(reasons, shownItems), "; ")
}

func (r Rule) describe() string {
	if r.Origin.File == "" {
		return r.Reason
	}
	return r.Reason + " (" + display.OriginText(r.Origin) + ")"
}

func (p Port) describeDenials(now time.Time) string {
	clients := lists.Map(p.Denied, func(d Denial) string { return fmt.Sprintf("%s (%s ago)", d.Client(), display.Ago(now, d.Last)) })
	return strings.Join(text.Shorten(clients, shownItems), ", ")
}
