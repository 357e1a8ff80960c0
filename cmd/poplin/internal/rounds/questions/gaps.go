package questions

import (
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
)

// Gaps has the nodes by the reason why their part of a list is incomplete.
type Gaps map[string][]string

// Add notes a reason for a node.
func (g Gaps) Add(reason, node string) { g[reason] = append(g[reason], node) }

// Texts returns one sentence for each reason, sorted.
func (g Gaps) Texts() []string {
	var out []string
	for reason, nodes := range g {
		slices.Sort(nodes)
		out = append(out, record.JoinNames(nodes)+": "+reason)
	}

	slices.Sort(out)
	return out
}
