package nft

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// sourceRanges returns both chains of a service in IPv4, with its ranges.
func sourceRanges(name string, ranges ...netip.Prefix) *reconciler.Group {
	chain := object.SourcesChain(schema.IPv4, name)
	nodePort := chain
	nodePort.NodePort = true

	g := &reconciler.Group{Name: name, Objects: []reconciler.Object{nodePort, chain}}
	for _, p := range ranges {
		g.Objects = append(g.Objects, object.Element{Family: schema.IPv4, Set: chain.SourcesSet(), Prefix: p})
	}
	return g
}

// manyRanges returns n ranges with gaps between them.
func manyRanges(n int) []netip.Prefix {
	out := make([]netip.Prefix, n)
	for i := range out {
		out[i] = netip.PrefixFrom(netip.AddrFrom4([4]byte{11, byte(i >> 10), byte(i >> 2), byte(i << 6)}), 27)
	}
	return out
}

// TestSetsOfChains changes and damages the set of a service, which comes and goes with its chain.
func TestSetsOfChains(t *testing.T) {
	t.Parallel()
	hosttest.Need(t, "nft")
	n := newNetns(t)
	x := target(t, n)

	var want reconciler.State
	for _, ranges := range [][]netip.Prefix{nil, manyRanges(5000), {netip.MustParsePrefix("11.0.0.0/16")}, manyRanges(3)} {
		want = reconciler.NewState(host(nil), sourceRanges("a", ranges...), sourceRanges("b", manyRanges(2)...))
		applyState(t, x, want)
		expect(t, n, x, want)
	}

	name := string(object.SourcesChain(schema.IPv4, "a").SourcesSet())
	for _, harm := range []string{
		"nft add element ip poplin NAME '{ 12.0.0.0/8 }'",
		"nft flush set ip poplin NAME",
		"nft insert rule ip poplin NAME goto external",
		"nft flush chain ip poplin NAME; nft delete chain ip poplin NAME",
		"nft flush chain ip poplin NAME; nft flush chain ip poplin node-port-NAME; nft delete set ip poplin NAME",
	} {
		n.run(strings.ReplaceAll(harm, "NAME", name))
		if len(reconciler.Diff(observe(t, x).State, want)) == 0 {
			t.Errorf("%s is not noticed", harm)
		}
		applyState(t, x, want)
		expect(t, n, x, want)
	}

	want = reconciler.NewState(host(nil))
	applyState(t, x, want)
	expect(t, n, x, want)
	if listing := n.run("nft list ruleset; nft -j list ruleset"); strings.Contains(listing, name) {
		t.Errorf("%s is left", name)
	}
}

// BenchmarkSourceRanges loads source ranges into an empty table, and reads them as a new daemon does.
func BenchmarkSourceRanges(b *testing.B) {
	for _, size := range [][2]int{{1, 1500}, {1, 15_000}, {1, 50_000}, {1, 150_000}, {100, 500}, {1000, 5}, {5000, 1}} {
		b.Run(fmt.Sprintf("services=%d/ranges=%d", size[0], size[1]), func(b *testing.B) {
			groups := []*reconciler.Group{host(nil)}
			for i := range size[0] {
				groups = append(groups, sourceRanges(fmt.Sprint(i), manyRanges(size[1])...))
			}
			want := reconciler.NewState(groups...)

			for b.Loop() {
				n := newNetns(b)
				applyState(b, target(b, n), want)
				observe(b, target(b, n))
			}
		})
	}
}
