package access

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// Needs is what the Node of a new host needs, so that the firewall cuts off no client of its programs.
type Needs struct {
	// Open gets entries. Limited has the ports for which the Cluster has chosen the clients.
	Open, Limited []ProgramPorts
	// Doubts says why enforce is not known to be safe on the host, such as "it runs the protocol VRRP".
	Doubts []string
}

// ProgramPorts is a range of ports that one program serves.
type ProgramPorts struct {
	schema.Ports
	Program string
}

// Uninspected returns the Needs of a host about which nothing is known.
func Uninspected(why string) Needs {
	return Needs{Doubts: []string{"it cannot be inspected (" + why + ")"}}
}

// Entry returns the line of spec.firewall.allow that opens the ports.
func (p ProgramPorts) Entry() string {
	return fmt.Sprintf("- {ports: [%s]} # %s", p.Ports, schema.Printable(cmp.Or(p.Program, "the kernel")))
}

// Reason sums the doubts up in one line. It is "" without any.
func (n Needs) Reason() string {
	const maxDoubts = 3
	return schema.Printable(strings.Join(text.Shorten(n.Doubts, maxDoubts), "; "))
}

// Overrides reports whether the Node must have the mode audit, in place of the mode of its Cluster.
func (n Needs) Overrides(cluster schema.FirewallMode) bool {
	return cluster == schema.FirewallEnforce && len(n.Doubts) > 0
}

// YAML returns the field firewall for the spec of the Node, or "" if it needs none.
func (n Needs) YAML(cluster schema.FirewallMode) string {
	var lines []string
	if n.Overrides(cluster) {
		lines = append(lines, "mode: audit # closes nothing, because "+n.Reason())
	}

	if len(n.Open) > 0 {
		lines = append(lines, "allow: # what the host served before it joined")
	}
	for _, p := range n.Open {
		lines = append(lines, p.Entry())
	}

	if len(lines) == 0 {
		return ""
	}
	return "  firewall:\n    " + strings.Join(lines, "\n    ") + "\n"
}
