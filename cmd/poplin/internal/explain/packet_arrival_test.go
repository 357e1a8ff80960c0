package explain

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
)

// TestOnlyRealPaths asks node-1 about the pod b of node-2. That node translates the Service, and never sends it to node-1.
func TestOnlyRealPaths(t *testing.T) {
	const sender = "default/b node-2 10.244.2.11\n"
	p := newTracer(t, record.Alive)

	for to, want := range map[string]string{
		"web":           "100% forwarded 10.244.1.11:80 default/a@node-1 poplin-br0 from 10.244.2.11\nnote: web is service default/web\n",
		"10.96.0.22:80": "note: the packet does not pass node-1; to trace the rules that it meets, run the command on node-2",
		"10.1.1.1:443":  "note: the packet does not pass node-1",
	} {
		got := p.mustExplain(t, "b", to)
		if lines := packetLines(got); !strings.HasPrefix(lines, sender+want) || got.Reach.Verdict != api.Passes {
			t.Errorf("%s: %+v\n%s", to, got.Reach, lines)
		}
	}
}

// TestVerdictOfReceiver checks that a path is not clear if the firewall of another node drops its packet.
func TestVerdictOfReceiver(t *testing.T) {
	documents := strings.Replace(roundtest.Documents, "podCIDRs:", "firewall: {mode: enforce}, podCIDRs:", 1)
	got := explainerOf(t, documents, record.Alive).mustExplain(t, "a", "node-2:9100")

	path := got.Paths[0]
	if got.Reach.Verdict != api.Fails || path.Verdict != api.Fails || !strings.Contains(path.Reason, "the firewall of node-2") {
		t.Errorf("%+v\n%s", got.Reach, packetLines(got))
	}
}

// TestWarnings checks that the rules of a node change no verdict, and that a warning names the difference.
func TestWarnings(t *testing.T) {
	p := newTracer(t, record.Alive)
	ban := ruleset.Filtered{Family: "ip", Table: "f", Chain: "in", Hook: "input", Certain: true, Cause: "chain in"}
	p.Foreign = foreignRules{drops: func(ruleset.Packet, ruleset.Path) []ruleset.Filtered { return []ruleset.Filtered{ban} }}

	got := p.mustExplain(t, "192.0.2.77", "node-1:22")
	const want = "[node-1 stops packets that the documents do not (dropped: by chain in of table ip f (chain in))]"
	if got.Reach.Verdict != api.Passes || fmt.Sprint(got.Warnings) != want {
		t.Errorf("%+v %q", got.Reach, got.Warnings)
	}

	// The tracer has no check of a firewall, like a host on which it is switched off.
	documents := strings.Replace(roundtest.Documents, "podCIDRs:", "firewall: {mode: enforce}, podCIDRs:", 1)
	got = explainerOf(t, documents, record.Alive).mustExplain(t, "192.0.2.77", "node-1:9100")
	if got.Reach.Verdict != api.Fails || !strings.Contains(fmt.Sprint(got.Warnings), "the firewall of node-1 passes") {
		t.Errorf("%+v %q", got.Reach, got.Warnings)
	}
}
