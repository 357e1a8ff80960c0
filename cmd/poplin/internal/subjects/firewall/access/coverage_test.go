package access

import (
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

func some[T any](r *rand.Rand, most int, one func() T) (out []T) {
	for range r.IntN(most + 1) {
		out = append(out, one())
	}
	return out
}

// randomRules returns rules for the senders 192.0.2.0/29 and the ports 1 to 6.
func randomRules(r *rand.Rand) Ruleset {
	address := func() netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(r.IntN(8))}) }
	prefix := func() netip.Prefix { return netip.PrefixFrom(address(), 29+r.IntN(4)).Masked() }
	link := func() string { return []string{"eth0", "eth1", "eth*"}[r.IntN(3)] }
	ports := func() schema.Ports {
		p := Port([]schema.Protocol{schema.TCP, schema.TCP, schema.UDP}[r.IntN(3)], uint16(1+r.IntN(4)))
		p.Last += uint16(r.IntN(3))
		return p
	}

	return Ruleset{Nodes: []netip.Prefix{prefix()}, Grants: some(r, 12, func() Grant {
		g := Grant{Ports: some(r, 3, ports), To: some(r, r.IntN(3), address), Links: some(r, r.IntN(3), link), Everybody: r.IntN(8) == 0}
		if !g.Everybody {
			g.From, g.FromNodes = some(r, 3, prefix), r.IntN(4) == 0
		}
		return g
	})}
}

// coversSlowly tries each packet of a grant of r with the grants of other.
func coversSlowly(other, r Ruleset, g Grant) bool {
	senders := goldentest.Addresses("::1")
	for i := range byte(8) {
		senders = append(senders, netip.AddrFrom4([4]byte{192, 0, 2, i}))
	}

	for _, link := range orZero(g.Links) {
		for _, sender := range senders {
			p := Packet{Link: link, Source: netip.AddrPortFrom(sender, 0)}
			for _, ports := range orZero(g.Ports) {
				for port := ports.First; port <= ports.Last; port++ {
					admits := func(o Grant) bool {
						hasAddresses := len(o.To) == 0 || len(g.To) > 0 && len(lists.Without(g.To, o.To)) == 0
						return hasAddresses && (len(o.Ports) == 0 || hasPort(o.Ports, ports.Protocol, port)) && other.Admits(o, p)
					}
					if r.Admits(g, p) && !slices.ContainsFunc(other.Grants, admits) {
						return false
					}
				}
			}
		}
	}
	return true
}

func TestCoverageAgreesWithEachPacket(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		r, other := randomRules(random), randomRules(random)
		c := newCoverage(other)

		for _, g := range r.Grants {
			want := g
			want.From = lists.Filter(g.From, func(p netip.Prefix) bool {
				return !coversSlowly(other, r, g.withSenders([]netip.Prefix{p}, false))
			})
			want.FromNodes = g.FromNodes && !coversSlowly(other, r, g.withSenders(nil, true))
			want.Ports = lists.Filter(g.Ports, func(p schema.Ports) bool {
				part := g
				part.Ports = []schema.Ports{p}
				return !coversSlowly(other, r, part)
			})

			if got, isNew := c.cut(r, g); isNew == coversSlowly(other, r, g) || !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d: got %#v, new: %t\nwant %#v", seed, got, isNew, want)
			}
		}
	}
}

func TestCostOfReplacedSenders(t *testing.T) {
	goldentest.CheckGrowth(t, 100, func(n int) func() {
		rules := func(network byte) Ruleset {
			g := Grant{Kind: Entry, Ports: []schema.Ports{Port(schema.TCP, 443)}}
			for i := range n {
				g.From = append(g.From, single(netip.AddrFrom4([4]byte{network, 0, byte(i / 100), byte(i % 100 * 2)})))
			}
			return Ruleset{Grants: []Grant{g}}
		}

		before, after := rules(172), rules(100)
		return func() { after.Beyond(before) }
	})
}
