package nft

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// closeDocker0 adds the rules of Docker 28 for pod a to the end of their chains, or to the start.
func (w *network) closeDocker0(t *testing.T, first bool) {
	conn, err := nftables.New(nftables.WithNetNSFd(w.node.fd))
	if err != nil {
		t.Fatal(err)
	}

	raw := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "raw"})
	filter := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "filter"})
	prerouting := conn.AddChain(&nftables.Chain{
		Table: raw, Name: "PREROUTING", Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityRaw,
	})
	forward := conn.AddChain(&nftables.Chain{
		Table: filter, Name: "FORWARD", Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter,
	})
	docker := conn.AddChain(&nftables.Chain{Table: filter, Name: "DOCKER"})
	jump := &expr.Verdict{Kind: expr.VerdictJump, Chain: docker.Name}
	conn.AddRule(&nftables.Rule{Table: filter, Chain: forward, Exprs: []expr.Any{jump}})

	for _, chain := range []*nftables.Chain{prerouting, docker} {
		rule := &nftables.Rule{Table: chain.Table, Chain: chain, Exprs: ruleset.Join(
			ruleset.Compare(expr.CmpOpEq, ruleset.Destination(schema.IPv4), address(podsA[0]).AsSlice()),
			ruleset.Compare(expr.CmpOpNeq, ruleset.Link(), []byte("docker0\x00")),
			ruleset.Rule{&expr.Verdict{Kind: expr.VerdictDrop}})}
		if first {
			conn.InsertRule(rule)
		} else {
			conn.AddRule(rule)
		}
	}

	if err := conn.Flush(); err != nil {
		t.Fatal(err)
	}
}

// chainsDroppingPodC returns the chains that are certain to drop connections from pod c to pod a.
func (w *network) chainsDroppingPodC(t *testing.T) string {
	filters, err := w.target.Filters()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = filters.Close() }()

	packet := ruleset.Packet{Protocol: schema.TCP, Source: address(podsC[0]), Destination: addressPort(podsA[0], 8080), Link: "eth0"}
	var chains []string
	for _, f := range filters.Drops(packet, ruleset.Path{Destination: packet.Destination, Hop: ruleset.Hop{Link: "br0"}}) {
		if f.Certain {
			chains = append(chains, f.Chain)
		}
	}

	slices.Sort(chains)
	return fmt.Sprint(chains)
}

// TestClosedBridge exempts a subnet from Docker's rules, also if these come before Poplin's.
func TestClosedBridge(t *testing.T) {
	t.Parallel()
	w := newNetwork(t)
	w.server(w.podA, "a", podsA)
	rules := NewForwardRules(w.target)

	for _, first := range []bool{false, true} {
		w.closeDocker0(t, first)
		if got := w.chainsDroppingPodC(t); got != "[FORWARD PREROUTING]" {
			t.Fatalf("with Docker's rules, %s drop the packet", got)
		}
		if got := rules.read().rules; len(got) > 0 {
			t.Fatalf("observed %v, which have no effect", got)
		}

		var plan reconciler.Plan
		for _, closed := range rules.ClosedBridges() {
			rule := object.ForwardRule{Range: netip.MustParsePrefix("10.244.1.0/24"), To: true, Chain: closed.Chain}
			plan = append(plan, reconciler.Op{Verb: reconciler.Add, After: rule})
		}
		if err := rules.Apply(t.Context(), plan, reconciler.State{}); err != nil {
			t.Fatal(err)
		}

		if got := rules.read().rules; len(got) != 2 {
			t.Errorf("observed %v, want two rules", got)
		}
		if got := w.chainsDroppingPodC(t); got != "[]" {
			t.Errorf("with Poplin's rules, %s drop the packet", got)
		}
		if _, err := w.podC.ask("tcp", podsA[0], 8080); err != nil {
			t.Error(err)
		}
	}

	if err := w.target.ExemptFromDockerPolicy(nil); err != nil {
		t.Fatal(err)
	}
	if got := w.chainsDroppingPodC(t); got != "[FORWARD PREROUTING]" {
		t.Errorf("after the cleanup, %s drop the packet", got)
	}
}
