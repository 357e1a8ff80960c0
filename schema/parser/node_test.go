package parser

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// TestCapacity compares the result with a count of all addresses.
func TestCapacity(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 500 {
		p := netip.MustParsePrefix("10.1.2.0/27")
		if random.IntN(2) == 0 {
			p = netip.MustParsePrefix("fd00::/123")
		}
		s := &schema.Subnet{CIDRs: []netip.Prefix{p}, Gateways: []netip.Addr{schema.RangeOf(p).At(1 + uint64(random.IntN(30)))}}
		for range random.IntN(4) {
			first := uint64(random.IntN(32))
			last := first + uint64(random.IntN(32-int(first)))
			s.Reserved = append(s.Reserved, schema.AddrRange{First: schema.RangeOf(p).At(first), Last: schema.RangeOf(p).At(last)})
		}
		want := uint64(0)
		for a := p.Addr(); p.Contains(a); a = a.Next() {
			if usable(p, a) && a != s.Gateways[0] && !slices.ContainsFunc(s.Reserved, func(r schema.AddrRange) bool { return r.Contains(a) }) {
				want++
			}
		}
		if got := capacity(s); got != want {
			t.Fatalf("%+v: capacity %d, counted %d", s, got, want)
		}
	}
}

func TestNearest(t *testing.T) {
	known := []string{"protocol", "port", "name", "nodePort", "targetPort"}
	for word, want := range map[string]string{
		"protcol": "protocol", "nodeport": "nodePort", "prot": "port", "x": "", "anme": "name", "replicas": "", "TargetPort": "targetPort",
	} {
		if got := suggest.Nearest(word, known); got != want {
			t.Errorf("%s: %q, want %q", word, got, want)
		}
	}
}

func TestPointer(t *testing.T) {
	nodes, errs := syntax.ReadYAML([]byte("a:\n  b/c.d: [1, {e: 2}]\n"))
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	p := syntax.Pointer("").Field("a", "b/c.d").Item(1).Field("e")
	if got := nodes[0].At(p); got == nil || got.Text != "2" {
		t.Errorf("%s: %+v", p, got)
	}
	if got, want := p.Path(nodes[0]), `a["b/c.d"][1].e`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if got := nodes[0].Find(p.Field("f")); got != (syntax.Position{Line: 2, Column: 18, Width: 1}) {
		t.Errorf("%+v", got)
	}
}
