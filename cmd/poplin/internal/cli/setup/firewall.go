package setup

import (
	"io"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
)

// The line of a new Cluster, for each mode.
const (
	initEnforce = "{mode: enforce} # closes all ports but SSH, those of the documents, and those in allow"
	initAudit   = "{mode: audit} # closes nothing; 'poplin status ports' shows what enforce would close"
)

// writeServedPorts prints the entries that a Node gets, and the ports for which it gets none.
func writeServedPorts(out io.Writer, node string, needs access.Needs) {
	write := func(heading string, list []access.ProgramPorts) {
		if len(list) > 0 {
			display.Printf(out, "%s serves these ports already%s\n", node, heading)
		}
		for _, p := range list {
			display.Printf(out, "  %s\n", p.Entry())
		}
	}

	write(", so its Node keeps them open to everybody. Remove what need not be:", needs.Open)
	write(". They stay open only to the clients that the Cluster allows:", needs.Limited)
}

func writeAuditReason(out io.Writer, nodes, reason string) {
	display.Printf(out, "The firewall of %s only audits, because %s.\n", nodes, reason)
}

// firstFirewalls has the firewalls of the nodes of a new cluster, in their order.
type firstFirewalls []access.Needs

// mode returns that of the Cluster. It is enforce if that is safe on one of the hosts.
func (all firstFirewalls) mode() schema.FirewallMode {
	if slices.ContainsFunc(all, func(f access.Needs) bool { return len(f.Doubts) == 0 }) {
		return schema.FirewallEnforce
	}
	return schema.FirewallAudit
}

func (all firstFirewalls) clusterLine() string {
	if all.mode() == schema.FirewallEnforce {
		return initEnforce
	}
	return initAudit
}

// explain names the nodes with the same reason for an audit together.
func (all firstFirewalls) explain(out io.Writer, nodes initNodes) {
	var reasons []string
	names := map[string][]string{}

	for i, f := range all {
		name := nodes[i].Meta.Name.Name
		writeServedPorts(out, name, f)

		if reason := f.Reason(); reason != "" {
			if names[reason] == nil {
				reasons = append(reasons, reason)
			}
			names[reason] = append(names[reason], name)
		}
	}

	for _, reason := range reasons {
		writeAuditReason(out, strings.Join(names[reason], ", "), reason)
	}
}

// writeFirewallHint says what the firewall of the first documents does, and what is left to do.
func writeFirewallHint(out io.Writer, config *schema.Config) {
	audits := func(n *schema.Node) bool { return n.Firewall.Mode == schema.FirewallAudit }
	mode := config.Cluster.Firewall.Mode

	if mode == schema.FirewallEnforce {
		display.Printf(out, "The firewall closes all ports but SSH, those of the documents, and those in spec.firewall.allow.\n")
		display.Printf(out, "That includes the ports that containers publish. See docs/guides/firewall.md.\n")
	}
	if mode == schema.FirewallAudit || slices.ContainsFunc(config.Nodes, audits) {
		display.Printf(out, "An audit closes no port. Once the hosts run, look at `poplin status ports`,\n")
		display.Printf(out, "add what must stay open to spec.firewall.allow, and set mode: enforce. See docs/guides/firewall.md.\n")
	}
}
