package membership

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/overlay/gossip"
)

// TestAbsentAfterChangeOfFamily checks that nodes without Node documents find each other when
// spec.overlay.underlayFamily moves their gossip to the other family.
func TestAbsentAfterChangeOfFamily(t *testing.T) {
	v4, v6 := netip.MustParseAddrPort("192.0.2.2:7946"), netip.MustParseAddrPort("[2001:db8::2]:7946")
	c := newTestCore(t, Settings{})
	r := c.record("node-2", "10.244.2.0/24")
	r.Gossip, r.Underlay = v4, []netip.Addr{v4.Addr(), v6.Addr()}
	c.peers.records.Put(r)
	c.claims.storeEntry(r.Entry)

	if got := c.peers.absent(); !slices.Equal(got, []netip.AddrPort{v4}) {
		t.Errorf("with IPv4, the node dials %v", got)
	}

	c.setStatus(gossip.Status{Address: netip.MustParseAddrPort("[2001:db8::1]:7946")})
	if got := c.peers.absent(); !slices.Contains(got, v6) {
		t.Errorf("with IPv6, the node dials only %v", got)
	}
}
