package monitor

import (
	"maps"
	"testing"

	"github.com/poplin-net/poplin/overlay/udp"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// TestSumForged checks that all families of a port or link are summed, and that
// counters at zero are omitted.
func TestSumForged(t *testing.T) {
	key := func(f schema.Family, e object.Element) object.Element {
		e.Family = f
		return e
	}
	port := object.Element{Set: object.SetUnknownPeers, Protocol: schema.UDP, Port: 8472}
	link := object.Element{Set: object.SetForeignSources, Link: "eth0"}
	pod := object.Element{Family: schema.Bridge, Set: object.SetSpoofed, Link: "poplin012345678"}
	quiet := object.Element{Set: object.SetForeignSources, Link: "poplin.1"}
	got := map[string]uint64{}
	for g, n := range sumForged(map[object.Element]nft.Count{
		key(schema.IPv4, port): {Packets: 3}, key(schema.IPv4, link): {Packets: 5}, key(schema.IPv6, link): {Packets: 7},
		key(schema.IPv4, quiet): {}, pod: {Packets: 2},
	}, map[string]string{pod.Link: "default/web"}) {
		got[g.String()] = n
	}
	if want := map[string]uint64{"port 8472 unknown-peer": 3, "link eth0 foreign-source": 12, "pod default/web foreign-source": 2}; !maps.Equal(got, want) {
		t.Errorf("%v, not %v", got, want)
	}
}

func TestCounterIncreases(t *testing.T) {
	a, b, c := dropPoint{"port", "1", udp.UnknownPeer}, dropPoint{"port", "2", udp.UnknownPeer}, dropPoint{"link", "eth0", udp.ForeignSource}
	before := map[dropPoint]uint64{a: 5, b: 7, c: 9}
	if got, want := counterIncreases(before, map[dropPoint]uint64{a: 5, b: 8, c: 2}), (map[dropPoint]uint64{b: 1, c: 2}); !maps.Equal(got, want) {
		t.Errorf("%v, not %v", got, want)
	}
	if got := counterIncreases(nil, before); !maps.Equal(got, before) {
		t.Errorf("since the start: %v", got)
	}
}
