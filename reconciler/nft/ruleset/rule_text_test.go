package ruleset

import (
	"net/netip"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// TestRuleText compares the text of every rule with nft's listing.
func TestRuleText(t *testing.T) {
	for _, f := range schema.Families() {
		listing, err := os.ReadFile("../testdata/" + f.NFT() + ".nft")
		if err != nil {
			t.Fatal(err)
		}
		table, rules := New(reconciler.State{}, f), map[string][]Rule{}
		for _, c := range Skeleton(f) {
			rules[c.Name] = c.Rules
		}
		var name string
		var want []string
		for line := range strings.Lines(string(listing)) {
			line = strings.TrimSpace(line)
			switch words := strings.Fields(line); {
			case strings.HasPrefix(line, "chain "):
				name, want = words[1], nil
			case line == "}" && name != "":
				have, ok := rules[name]
				if c, pick := ParseChain(f, name); pick {
					have, ok = ChainRules(c), true
				}
				if !ok || len(have) != len(want) {
					t.Errorf("chain %s: %d rules, but nft lists %d", name, len(have), len(want))
					break
				}
				for i, r := range have {
					if got := table.text(r); got != want[i] {
						t.Errorf("chain %s: %q, but nft lists %q", name, got, want[i])
					}
				}
				name = ""
			case name != "" && !strings.HasPrefix(line, "type "):
				want = append(want, line)
			}
		}
	}
}

// TestTracerSupportsEveryRule checks that the tracer supports every expression,
// since it returns an error for unknown ones.
func TestTracerSupportsEveryRule(t *testing.T) {
	for _, f := range schema.Families() {
		table, all := New(reconciler.State{}, f), map[string][]Rule{}
		for _, c := range Skeleton(f) {
			all[c.Name] = c.Rules
		}
		for _, c := range chainsOfEveryMethod(f) {
			all[c.Name()] = ChainRules(c)
		}
		for name, rules := range all {
			for i, r := range rules {
				e := newEvaluation(f)
				if strings.HasPrefix(table.text(r), "icmp") {
					e.packet.Protocol = unix.IPPROTO_ICMP
				}
				for _, x := range r {
					if _, err := e.expression(x); err != nil {
						t.Errorf("family %s, chain %s, rule %d, %T: %v", f.NFT(), name, i+1, x, err)
					}
				}
			}
		}
	}
}

func chainsOfEveryMethod(f schema.Family) []object.Chain {
	out := []object.Chain{{Family: f, Method: object.MethodPolicyForward}, {Family: f, Method: object.MethodPolicyInput}}
	for _, c := range []object.Chain{{Slots: 3}, {Method: object.MethodHash, Slots: 101},
		{Method: object.MethodSticky, Timeout: 60, ID: 2, Slots: 3}, {Method: object.MethodRecall, Timeout: 60, ID: 2},
		{Method: object.MethodStick, Timeout: 60, ID: 1}} {
		for i := range 4 {
			c.Family, c.NodePort, c.Local = f, i%2 == 1, i > 1
			out = append(out, c)
		}
	}
	return out
}

// newEvaluation returns an evaluation of a packet of the family.
func newEvaluation(f schema.Family) *evaluation {
	p := Packet{Protocol: schema.TCP, Source: netip.MustParseAddr("10.244.1.2"), Destination: netip.MustParseAddrPort("10.96.0.10:80")}
	if f == schema.IPv6 {
		p.Source, p.Destination = netip.MustParseAddr("fd24::2"), netip.MustParseAddrPort("[fd96::10]:80")
	}
	return &evaluation{
		rules: New(reconciler.NewState(), f), original: p, packet: p,
		route: func(netip.Addr) Hop { return Hop{} }, random: func(uint32) uint32 { return 0 },
	}
}
