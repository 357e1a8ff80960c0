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

	"github.com/poplin-net/poplin/cmd/internal/lists"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// shownItems limits the rules and the denied clients of a port in the text.
const shownItems = 3

// View is `poplin status ports`.
var View = display.View{
	Name: ReportName, Help: "what is open on all nodes: each port, its program, who may\nreach it, and who was denied",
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
		fmt.Fprintln(t, "Local containers and guests reach every port, and so do the nodes, pods and")
		fmt.Fprintln(t, "WireGuard clients that arrive through Poplin's tunnels.")
	}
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
	case n.Mode == schema.FirewallOff:
		display.Printf(t, "%s: firewall off (Poplin closes no port; set spec.firewall.mode to audit)\n", n.Node)
	case n.Mode == schema.FirewallAudit:
		display.Printf(t, "%s: firewall audit (all ports are still open; the table shows what enforce would do)\n", n.Node)
	default:
		display.Printf(t, "%s: firewall %s\n", n.Node, n.Mode)
	}

	if n.Mode == schema.FirewallAudit {
		fmt.Fprintln(t, "PORT\tADDRESS\tPROGRAM\tWOULD BE OPEN TO\tBECAUSE OF\tWOULD BE DENIED")
	} else {
		fmt.Fprintln(t, "PORT\tADDRESS\tPROGRAM\tOPEN TO\tBECAUSE OF\tDENIED")
	}

	for _, p := range n.Ports {
		who, why := p.describeRules()
		addresses := text.JoinFirst(lists.Map(p.Addresses, netip.Addr.String), 2, ",")
		display.Printf(t, "%d/%s\t%s\t%s\t%s\t%s\t%s\n", p.Port, p.Protocol, cmp.Or(addresses, "*"),
			display.OrDash(p.User()), who, display.OrDash(why), display.OrDash(p.describeDenials(now)))
	}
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
		reason := r.Reason
		if r.Origin.File != "" {
			reason += " (" + display.OriginText(r.Origin) + ")"
		}

		senders = lists.AppendNew(senders, r.From)
		reasons = lists.AppendNew(reasons, reason)
	}
	return strings.Join(text.Shorten(senders, shownItems), "; "), strings.Join(text.Shorten(reasons, shownItems), "; ")
}

func (p Port) describeDenials(now time.Time) string {
	clients := lists.Map(p.Denied, func(d Denial) string { return fmt.Sprintf("%s (%s ago)", d.Address, display.Ago(now, d.Last)) })
	return strings.Join(text.Shorten(clients, shownItems), ", ")
}
