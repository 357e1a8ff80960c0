package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// shownDenials limits the denials in the text. A port scan leaves thousands.
const shownDenials = 100

// showPolicies runs status policies.
func showPolicies(c *cobra.Command, client *api.Client, output string, watch, check bool) error {
	if watch || check {
		return withCode(exitUsage, errors.New("status policies has neither --watch nor --check"))
	}

	p, err := client.Policies(c.Context())
	if err != nil {
		return daemonError(err)
	}

	if output == "json" {
		return withCode(exitRuntime, writeJSON(c.OutOrStdout(), p))
	}

	err = writePolicies(c.OutOrStdout(), p, time.Now())
	if s, _ := client.Status(c.Context()); len(s.PartlyIsolated) > 0 {
		printf(c.OutOrStdout(), "Policies do not apply on the other networks of %s.\n", view.JoinNames(s.PartlyIsolated))
	}
	return withCode(exitRuntime, err)
}

func writePolicies(w io.Writer, p api.Policies, now time.Time) error {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	effects := map[schema.PolicyMode]string{
		schema.PolicyOff:     "policies are not read; set spec.networkPolicy of the Cluster to audit or enforce",
		schema.PolicyAudit:   "denied connections are listed, and pass",
		schema.PolicyEnforce: "denied connections are dropped",
	}
	printf(t, "Mode: %s (%s)\n", p.Mode, effects[p.Mode])

	if len(p.Policies) > 0 {
		printf(t, "\nPOLICY\tISOLATES\tDEFINED IN\tPODS ON %s\n", p.Node)
	}
	for _, policy := range p.Policies {
		printf(t, "%s/%s\t%s\t%s\t%s\n", policy.Namespace, policy.Name, strings.Join(policy.Directions, ", "), originText(policy.Origin),
			orDash(view.JoinNames(policy.Pods)))
	}

	all := api.ClusterDenials{Nodes: []string{p.Node}, Denials: p.Denials, Incomplete: p.Incomplete}
	if p.Cluster != nil {
		all = *p.Cluster
	}

	writeDenials(t, all.Denials, now)
	if len(all.Denials) == 0 && p.Mode.Active() {
		printf(t, "\nNo denials on %s.\n", view.JoinNames(all.Nodes))
	}

	if len(all.Open) > 0 {
		fmt.Fprintln(t, "\nOpen connections that the policies would deny if they were made again:")
		writeOpenConnections(t, all.Open, shownDenials)
	} else if p.Cluster != nil {
		fmt.Fprintln(t, "\nNo open connection was found that the policies would deny.")
	}

	for _, reason := range all.Incomplete {
		printf(t, "The list is incomplete: %s.\n", reason)
	}
	return t.Flush()
}

func writeDenials(t *tabwriter.Writer, list []api.Denial, now time.Time) {
	if len(list) > 0 {
		fmt.Fprintln(t, "\nSOURCE\tDESTINATION\tPORT\tDENIED AT\tACTION\tPACKETS\tLAST")
	}

	for _, d := range list[:min(len(list), shownDenials)] {
		port := d.Protocol
		if d.Port != 0 {
			port = fmt.Sprintf("%d/%s", d.Port, d.Protocol)
		}
		printf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s ago\n",
			endText(d.From), endText(d.To), port, d.Direction, d.Action, amount(d.Packets), ago(now, d.Last))
	}

	if n := len(list) - shownDenials; n > 0 {
		printf(t, "and %d more (use -o json to list all)\n", n)
	}
}

// writeOpenConnections prints a table with at most limit rows.
func writeOpenConnections(t *tabwriter.Writer, list []api.OpenConnection, limit int) {
	fmt.Fprintln(t, "SOURCE\tDESTINATION\tPORT\tDENIED AT\tOPEN")
	for _, c := range list[:min(len(list), limit)] {
		printf(t, "%s\t%s\t%d/%s\t%s\t%d\n",
			endText(c.From), endText(c.To), c.Port, c.Protocol, strings.Join(c.Directions, ", "), c.Connections)
	}

	if n := len(list) - limit; n > 0 {
		printf(t, "and %d more (use -o json to list all)\n", n)
	}
}

// writePlannedConnections prints the open connections of a plan.
func writePlannedConnections(w io.Writer, list []api.OpenConnection, verbose bool) {
	if len(list) == 0 {
		return
	}

	limit := maxConsequences
	if verbose {
		limit = len(list)
	}

	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t, "Open connections that the policies of this revision would deny if they were made again:")
	writeOpenConnections(t, list, limit)
	fmt.Fprintln(t)
	_ = t.Flush() // the last line of the plan reports an error
}

// connectionLines returns a sentence for each row of writeOpenConnections.
func connectionLines(list []api.OpenConnection) (lines []string) {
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

// policySummaryText returns the line of plain status.
func policySummaryText(s *api.PolicySummary) string {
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
