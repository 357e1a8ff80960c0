package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// TestConnections compares the connections that edits end or begin with testdata.
func TestConnections(t *testing.T) {
	goldentest.Run(t, "testdata/connections*.txtar", func(t *testing.T, c goldentest.Case) map[string]string {
		documents, _ := c.Section("all.yaml")
		edits, _ := c.Section("edits")

		var out strings.Builder
		for line := range strings.Lines(edits) {
			name, edited := goldentest.Edit(t, documents, line)
			before, after := goldentest.Config(t, documents), goldentest.Config(t, edited)

			others := CompareDocuments(subjects.Plans, before, after)
			p := api.Plan{Consequences: slices.Clone(others)}
			first, second := subjects.Assume(before, after)
			AddConnections(&p, first, second)

			fmt.Fprintf(&out, "%s\n", name)
			for _, c := range p.Consequences {
				if !slices.ContainsFunc(others, func(o api.Consequence) bool { return o.What == c.What }) {
					fmt.Fprintf(&out, "  %s: %s\n", c.Severity, c.What)
				}
			}
			for _, c := range p.Connections {
				to := strings.TrimSpace(strings.Join([]string{c.To.Pod, c.To.Service, c.To.Node, c.To.URL}, " "))
				if c.To.Outside.First.IsValid() {
					to = "outside " + c.To.Outside.String()
				}
				if c.To.Via != "" {
					to = "via " + c.To.Via + " " + to
				}
				fmt.Fprintf(&out, "    %s → %s: %s > %s:%d/%s, incidental: %t\n",
					c.Before, c.After, clientsText(c), to, c.To.Port, c.To.Protocol, c.Incidental)
			}
		}
		return map[string]string{"connections": out.String()}
	})
}
