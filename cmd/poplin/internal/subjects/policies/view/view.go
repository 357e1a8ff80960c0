// Package view shows what NetworkPolicy denies.
package view

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// shownDenials limits the denials in the text. A port scan leaves thousands.
const shownDenials = 100

// View is `poplin status policies`.
var View = display.View{
	Position: 2,
	Name:     "policies", Help: "the NetworkPolicies, what they denied on all nodes, and the\nopen connections that they would deny",
	Read: readPolicies,
}

func readPolicies(ctx context.Context, client *api.Client) (display.Screen, error) {
	p, err := client.Policies(ctx)
	return display.NewScreen(p, "", func(w io.Writer) error {
		err := WritePolicies(w, p, time.Now())
		if s, _ := client.Status(ctx); len(s.PartlyIsolated) > 0 {
			display.Printf(w, "Policies do not apply on the other networks of %s.\n", record.JoinNames(s.PartlyIsolated))
		}
		return err
	}), err
}

func WritePolicies(w io.Writer, p api.Policies, now time.Time) error {
	t := display.NewTable(w)
	effects := map[schema.PolicyMode]string{
		schema.PolicyOff:     "policies are not read; set spec.networkPolicy of the Cluster to audit or enforce",
		schema.PolicyAudit:   "denied connections are listed, and pass",
		schema.PolicyEnforce: "denied connections are dropped",
	}
	display.Printf(t, "Mode: %s (%s)\n", p.Mode, effects[p.Mode])

	if len(p.Policies) > 0 {
		display.Printf(t, "\nPOLICY\tISOLATES\tDEFINED IN\tPODS ON %s\n", p.Node)
	}
	for _, policy := range p.Policies {
		display.Printf(t, "%s/%s\t%s\t%s\t%s\n", policy.Namespace, policy.Name, strings.Join(policy.Directions, ", "),
			display.OriginText(policy.Origin),
			display.OrDash(record.JoinNames(policy.Pods)))
	}

	all := api.ClusterDenials{Nodes: []string{p.Node}, Denials: p.Denials, Incomplete: p.Incomplete}
	if p.Cluster != nil {
		all = *p.Cluster
	}

	writeDenials(t, all.Denials, now)
	if len(all.Denials) == 0 && p.Mode.Active() {
		display.Printf(t, "\nNo denials on %s.\n", record.JoinNames(all.Nodes))
	}

	if len(all.Open) > 0 {
		fmt.Fprintln(t, "\nOpen connections that the policies would deny if they were made again:")
		WriteOpenConnections(t, all.Open, shownDenials)
	} else if p.Cluster != nil {
		fmt.Fprintln(t, "\nNo open connection was found that the policies would deny.")
	}

	for _, reason := range all.Incomplete {
		display.Printf(t, "The list is incomplete: %s.\n", reason)
	}
	return t.Flush()
}

func writeDenials(t io.Writer, list []api.Denial, now time.Time) {
	if len(list) > 0 {
		fmt.Fprintln(t, "\nSOURCE\tDESTINATION\tPORT\tDENIED AT\tACTION\tPACKETS\tLAST")
	}

	for _, d := range list[:min(len(list), shownDenials)] {
		port := d.Protocol
		if d.Port != 0 {
			port = fmt.Sprintf("%d/%s", d.Port, d.Protocol)
		}
		display.Printf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s ago\n",
			endText(d.From), endText(d.To), port, d.Direction, d.Action, display.Amount(d.Packets), display.Ago(now, d.Last))
	}

	display.WriteOmitted(t, "", len(list)-shownDenials)
}

// WriteOpenConnections prints a table with at most limit rows.
func WriteOpenConnections(t io.Writer, list []api.OpenConnection, limit int) {
	fmt.Fprintln(t, "SOURCE\tDESTINATION\tPORT\tDENIED AT\tOPEN")
	for _, c := range list[:min(len(list), limit)] {
		display.Printf(t, "%s\t%s\t%d/%s\t%s\t%d\n",
			endText(c.From), endText(c.To), c.Port, c.Protocol, strings.Join(c.Directions, ", "), c.Connections)
	}

	display.WriteOmitted(t, "", len(list)-limit)
}

// ConnectionLines returns a sentence for each row of WriteOpenConnections.
func ConnectionLines(list []api.OpenConnection) (lines []string) {
	for _, c := range list {
		lines = append(lines, fmt.Sprintf("%s to %s, port %d/%s, at %s: %d open",
			endText(c.From), endText(c.To), c.Port, c.Protocol, strings.Join(c.Directions, " and "), c.Connections))
	}
	return lines
}

// endText returns the name of a pod, or else an address with the node that has it or its subnet.
func endText(e api.PacketEnd) string {
	if e.Pod == "" && e.Node != "" {
		return fmt.Sprintf("%s (%s)", e.Address, e.Node)
	}
	return cmp.Or(e.Pod, e.Address.String())
}

// SummaryText returns the line of plain status.
func SummaryText(s *api.PolicySummary) string {
	mode, verb, counts := "enforced", "dropped", s.Dropped
	if s.Mode == schema.PolicyAudit {
		mode, verb, counts = "audited", "would have been dropped", s.Audited
	}

	text := fmt.Sprintf("%d %s, %s isolated here", s.Policies, mode, schema.Plural(s.IsolatedPods, "pod"))
	if n := counts.Ingress + counts.Egress; n > 0 {
		text += fmt.Sprintf(", %s %s (poplin status policies)", schema.Plural(int(n), "packet"), verb)
	}
	return text
}
