//go:build linux

package firewall

import (
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
)

func TestNewHostEnforcesOnlyWithItsNode(t *testing.T) {
	c := parse(t, "{mode: enforce}", "{}")

	for _, step := range []struct {
		node         string
		before, want schema.FirewallMode
	}{
		{"newcomer", "", schema.FirewallAudit},
		{"newcomer", schema.FirewallAudit, schema.FirewallAudit},
		{"removed", schema.FirewallEnforce, schema.FirewallEnforce},
		{"alpha", schema.FirewallAudit, schema.FirewallEnforce},
	} {
		f := Firewall{o: Options{Node: step.node}}
		f.state.Rules.Mode = step.before

		if got := f.rulesOf(c, nil, access.AssumedHost(step.node)).Mode; got != step.want {
			t.Errorf("%+v: got %s", step, got)
		}
	}
}
