//gate:norace The package has no goroutines.

package policy

import (
	"net/netip"
	"testing"

	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/schema"
)

func drawPorts(t *rapid.T) Ports {
	var ranges []PortRange
	for range rapid.IntRange(0, 4).Draw(t, "ranges") {
		ports := rapid.SliceOfN(rapid.SampledFrom(edgePorts), 2, 2).Draw(t, "ports")
		protocol := rapid.SampledFrom([]schema.Protocol{schema.TCP, schema.UDP}).Draw(t, "protocol")
		ranges = append(ranges, PortRange{protocol, schema.PortRange{First: min(ports[0], ports[1]), Last: max(ports[0], ports[1])}})
	}
	return NewPorts(ranges...)
}

var edgePorts = []uint16{0, 1, 2, 3, 4, 5, 65534, 65535}

func TestPortsAreSets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := drawPorts(t), drawPorts(t)
		union, both, rest := a.Union(b), a.Intersect(b), a.Without(b)

		for _, protocol := range []schema.Protocol{schema.TCP, schema.UDP, 1} {
			for _, port := range edgePorts {
				inA, inB := a.Contains(protocol, port), b.Contains(protocol, port)
				if union.Contains(protocol, port) != (inA || inB) || both.Contains(protocol, port) != (inA && inB) ||
					rest.Contains(protocol, port) != (inA && !inB) {
					t.Fatalf("%s and %s at %d/%d: union %s, both %s, rest %s", a, b, port, protocol, union, both, rest)
				}
			}
		}

		for i := 1; i < len(union); i++ {
			if union[i].Protocol == union[i-1].Protocol && int(union[i].First) <= int(union[i-1].Last)+1 {
				t.Fatalf("ranges touch: %s", union)
			}
		}
	})
}

// TestDisjoint checks that each address is in at most one prefix, which has the ports of all its blocks.
func TestDisjoint(t *testing.T) {
	address := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{255, 255, 255, byte(224 + i)}) }
	drawPrefix := func(t *rapid.T) netip.Prefix {
		bits := rapid.SampledFrom([]int{0, 27, 28, 29, 30, 31, 32}).Draw(t, "bits")
		return netip.PrefixFrom(address(rapid.IntRange(0, 31).Draw(t, "address")), bits).Masked()
	}

	rapid.Check(t, func(t *rapid.T) {
		grants := []blockGrant{{&schema.IPBlock{CIDR: netip.MustParsePrefix("::/0")}, AllPorts()}}
		for range rapid.IntRange(0, 5).Draw(t, "blocks") {
			block := &schema.IPBlock{CIDR: drawPrefix(t), Except: rapid.SliceOfN(rapid.Custom(drawPrefix), 0, 3).Draw(t, "except")}
			grants = append(grants, blockGrant{block, drawPorts(t)})
		}

		prefixes := disjoint(schema.IPv4, grants)
		for i := -1; i < 32; i++ {
			var want, got Ports
			for _, g := range grants {
				if g.block.Contains(address(i)) {
					want = want.Union(g.ports)
				}
			}

			for _, p := range prefixes {
				if p.prefix.Contains(address(i)) {
					got = append(got, p.ports...)
				}
			}
			if got.String() != want.String() {
				t.Fatalf("%s: ports %s, want %s; prefixes %v", address(i), got, want, prefixes)
			}
		}
	})
}

func TestNumbersAreNotShared(t *testing.T) {
	n := numbers{}
	digests := []digest{{4: 1}, {4: 2}, {3: 1}, {255, 255, 255, 255}}

	seen := map[uint32]bool{0: true, 1<<32 - 1: true}
	for _, d := range digests {
		number := n.of(d)
		if seen[number] || n.of(d) != number {
			t.Errorf("digest %x has the number %d, and then %d", d, number, n.of(d))
		}
		seen[number] = true
	}
}
