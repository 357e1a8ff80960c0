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
	return withCode(exitRuntime, writePolicies(c.OutOrStdout(), p, time.Now()))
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

	if len(p.Denials) > 0 {
		fmt.Fprintln(t, "\nSOURCE\tDESTINATION\tPORT\tDENIED AT\tACTION\tPACKETS\tLAST")
	} else if p.Mode.Active() {
		printf(t, "\nNo denials on %s.\n", p.Node)
	}
	for _, d := range p.Denials[:min(len(p.Denials), shownDenials)] {
		port := d.Protocol
		if d.Port != 0 {
			port = fmt.Sprintf("%d/%s", d.Port, d.Protocol)
		}
		printf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s ago\n",
			endText(d.From), endText(d.To), port, d.Direction, d.Action, amount(d.Packets), ago(now, d.Last))
	}

	if n := len(p.Denials) - shownDenials; n > 0 {
		printf(t, "and %d more (use -o json to list all)\n", n)
	}
	for _, reason := range p.Incomplete {
		printf(t, "The list is incomplete: %s.\n", reason)
	}
	return t.Flush()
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
