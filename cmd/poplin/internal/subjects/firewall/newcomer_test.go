//go:build linux

package firewall

import (
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/host"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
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
		f := Firewall{o: contract.Process{Node: step.node}}
		f.state.Rules.Mode = step.before

		if got := f.rulesOf(c, nil, access.AssumedHost(step.node)).Mode; got != step.want {
			t.Errorf("%+v: got %s", step, got)
		}
	}
}

// The Service web has the port 80 on an external IP, which opens nothing on the host's own addresses.
func TestServerGetsAnEntryBesideAServiceWithItsPort(t *testing.T) {
	c := parse(t, "{mode: enforce}", "{}")

	for _, address := range []string{"0.0.0.0", "::", "192.0.2.3"} {
		nginx := host.Served{Ports: access.Port(schema.TCP, 80), Address: netip.MustParseAddr(address), Program: "nginx"}

		if got := needsOf(c, host.Inventory{Host: access.AssumedHost("newcomer"), Served: []host.Served{nginx}}); len(got.Open) != 1 {
			t.Errorf("%s: got %+v, want one entry", address, got)
		}

		row := view.Port{Protocol: "tcp", Port: 80, Addresses: []netip.Addr{nginx.Address}}
		if got, _ := judge(access.Compile(c, nil, testHost), row); got != view.Closed {
			t.Errorf("%s: without the entry, status says %v", address, got)
		}
	}
}
