package cli

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/plan"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
)

// samplePlan has all verbs, a removed group, enough elements to be summarized,
// and an object that is in no document.
func samplePlan() api.Plan {
	web := api.Origin{File: "services/web.yaml", Line: 3}
	endpoint := func(slot, target string) api.Operation {
		return api.Operation{
			Verb: "delete", Kind: "element", Cause: "config", Group: "service default/web", Origin: web,
			Before: "element ip poplin endpoints { 10.96.0.10 . tcp . 80 . " + slot + " : " + target + " . 8080 }",
		}
	}
	return api.Plan{
		Node: "node-1", Revision: "main@88ab01d", From: "main@4f2c9e1",
		Notes: []string{"the daemon is not running, so changes to the tunnel are not shown"}, Conflicts: []record.Problem{{What: "link br0 already exists and was not created by poplin", Remedy: "ip link delete br0"}},
		Consequences: []api.Consequence{
			{What: "default/web loses all its endpoints", Severity: api.Harmful},
			{What: "node-9 leaves: 1 service loses an endpoint", Names: []string{"default/web"}, Severity: api.Warning},
			{What: "Nodes: 1 added", Names: []string{"node-10"}, Severity: api.Info},
			{What: "Pods: 4 removed", Names: []string{"default/web-1", "default/web-2", "default/web-3", "default/web-4"},
				Severity: api.Info},
		},
		Operations: []api.Operation{
			{
				Verb: "change", Kind: "link", Cause: "drift", Group: "host", Origin: api.Origin{File: "cluster.yaml", Line: 1},
				Before: "link poplin-br0 type bridge mtu 1400 alias \"poplin c/poplin-br0\"", After: "link poplin-br0 type bridge mtu 1450 alias \"poplin c/poplin-br0\"",
			},
			{
				Verb: "change", Kind: "element", Cause: "config", Group: "service default/web", Origin: web,
				Before: "element ip poplin services { 10.96.0.10 . tcp . 80 : pick-4 }", After: "element ip poplin services { 10.96.0.10 . tcp . 80 : refuse }",
			},
			endpoint("0", "10.244.9.2"), endpoint("1", "10.244.9.3"), endpoint("2", "10.244.9.4"), endpoint("3", "10.244.9.5"),
			{
				Verb: "add", Kind: "route", Cause: "config", Group: "peer node-10", Origin: api.Origin{File: "nodes/node-10.yaml", Line: 1},
				After: "route 10.244.10.0/24 dev poplin0",
			},
			{
				Verb: "delete", Kind: "route", Cause: "config", Group: "peer node-9", Origin: api.Origin{File: "nodes/node-9.yaml", Line: 1},
				Before: "route 10.244.9.0/24 dev poplin0",
			},
			{Verb: "delete", Kind: "address", Cause: "drift", Before: "address 10.244.1.7/24 dev poplin-br0"},
		},
		Summary: reconciler.Summary{Add: 1, Change: 2, Delete: 6, Unchanged: 212},
	}
}

func TestPlanText(t *testing.T) {
	inSync := api.Plan{Node: "node-1", Revision: "main@4f2c9e1"}
	waiting := api.Plan{Node: "node-1", Revision: "main@4f2c9e1", Waiting: "another node to answer", Withheld: 90}
	many := api.Plan{Node: "node-1", Revision: "main@4f2c9e1"}
	for i := range 12 {
		many.Consequences = append(many.Consequences, api.Consequence{
			What: fmt.Sprintf("default/web-%d loses all its endpoints", i), Severity: api.Harmful,
		})
	}
	many.Consequences = append(many.Consequences, api.Consequence{
		What: "dns.ndots: 3 → 1: pods look up names with fewer dots in the search domains first", Setting: "dns.ndots",
		Severity: api.Harmful,
	})
	connections := api.Plan{Node: "node-1", Revision: "main@4f2c9e1", Consequences: many.Consequences[:1]}
	connections.Connections = []api.ConnectionChange{{
		Ends: true, Before: api.Passes, After: api.Fails, Pods: []string{"default/api"}, Nodes: []string{"node-2"},
		To: api.Dialed{Service: "default/web-0", Protocol: "tcp", Port: 80}, Reason: "it has no endpoints",
	}}
	held := samplePlan()
	held.HeldBack = "it removes 9 of 12 documents, and the limit is 6"
	for name, c := range map[string]struct {
		plan    api.Plan
		verbose bool
	}{
		"plan":         {samplePlan(), false},
		"plan-verbose": {samplePlan(), true},
		"plan-in-sync": {inSync, false},
		"plan-held":    {held, false},
		"plan-waiting": {waiting, false},
		"plan-many":    {many, false},

		"plan-connections": {connections, true},
	} {
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			must(t, plan.Write(&out, c.plan, c.verbose))
			golden(t, name, out.String())
		})
	}
}

func TestChangeText(t *testing.T) {
	for _, c := range [][3]string{
		{"link a mtu 1400 up", "link a mtu 1450 up", "link a mtu 1400 → 1450"},
		{"link a", "link a down", "link a  → down"},
		{"route a via b", "route a via c", "route a via b → c"},
		{"same", "same", "same  → "},
		{"element set { a : b }", "element set { a : c }", "element set { a : b → c }"},
	} {
		if got := plan.ChangeText(c[0], c[1]); got != c[2] {
			t.Errorf("%q and %q: %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
