package mesh

import (
	"cmp"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// routerless returns the round of a node that has an address in the network of a pool, and no default route there.
func routerless(address string, isBound, noCarrier bool) round.Snapshot {
	lan := netip.MustParsePrefix("10.7.0.0/24")
	pool := schema.RangeOf(netip.MustParsePrefix("10.7.0.240/29"))
	cluster := &schema.Cluster{LoadBalancerCIDRs: []schema.AddrRange{pool}}
	if isBound {
		cluster.LoadBalancerZones = []schema.ZonedRange{{Range: pool, Zones: []string{"home"}}}
	}

	var snap round.Snapshot
	snap.Inputs.Revision = &revision.Revision{Config: &schema.Config{Cluster: cluster}}
	snap.Inputs.Routers = []string{noRouter}
	snap.Inputs.HostLinks = []object.HostLink{
		{Name: "eth1", Networks: []netip.Prefix{lan}, Addresses: []netip.Addr{netip.MustParseAddr(address)}, NoCarrier: noCarrier},
	}
	snap.Result.Outside.LoadBalancerAddresses = []services.LoadBalancerAddress{{Address: pool.First}}
	return snap
}

func TestTwinsWithoutRouters(t *testing.T) {
	for name, c := range map[string]struct {
		theirs, want                            string
		answersAt                               int // the only solicitation with an answer
		bound, down, starting, cutHere, cutPeer bool
	}{
		"twins":          {want: "10.7.0.2 does not answer on eth1"},
		"same address":   {theirs: "10.7.0.1", answersAt: 1, want: "is also that of"},
		"rented servers": {answersAt: 2},
		"slow switch":    {answersAt: maxMisses},
		"bound":          {bound: true},
		"peer down":      {down: true},
		"starting":       {starting: true},
		"own cable":      {cutHere: true},
		"peer's cable":   {cutPeer: true},
	} {
		peer := record.Peer{Name: "peer", State: record.Alive}
		peer.PoolAddresses = PoolAddresses(routerless(cmp.Or(c.theirs, "10.7.0.2"), c.bound, c.cutPeer).Inputs)
		if c.down {
			peer.State = record.Failed
		}

		snap := routerless("10.7.0.1", c.bound, c.cutHere)
		snap.Inputs.Members = peerlist.Snapshot{Joined: !c.starting, Peers: []peerlist.Peer{{Peer: peer}}}

		asked := 0
		twins := Twins{Solicit: func(string, netip.Addr) (bool, error) {
			asked++
			return asked != c.answersAt, nil
		}}

		for i := range 3 * maxMisses {
			twins.step(snap)

			got := twins.Problems(snap)
			isDue := c.want != "" && i >= maxMisses
			if (len(got) > 0) != isDue || (isDue && !strings.Contains(got[0].What, c.want)) {
				t.Fatalf("%s, step %d: %v", name, i, got)
			}
		}
	}
}
