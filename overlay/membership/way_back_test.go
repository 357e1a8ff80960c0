package membership

import (
	"net/netip"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// pass lets some seconds go by, in which node-2 acknowledges every claim.
func (c *testCore) pass() {
	for range 10 {
		c.at = c.at.Add(time.Second)
		c.acks.ack("node-2", c.self.record.Version)
		c.settle()
	}
}

// TestBackInTheRoster checks that a node whose peers have removed it gets its subnet back, unless
// another node has it. The subnet length has changed since its claim, so a new choice would differ.
func TestBackInTheRoster(t *testing.T) {
	for _, test := range []struct {
		name                            string
		hasPod, notices, restart, taken bool
	}{
		{name: "with a pod", hasPod: true, notices: true},
		{name: "with a pod, never had the documents", hasPod: true},
		{name: "without pods", notices: true},
		{name: "without pods, after a restart", notices: true, restart: true},
		{name: "taken", notices: true, taken: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			with := Settings{
				Roster: []RosterNode{{Name: "node-1"}, {Name: "node-2"}},
				Policy: ledger.Policy{SubnetLengthIPv4: 24, NeedsClaim: true},
			}
			with.PodCIDRs = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}
			c := newTestCore(t, with)
			peer := c.record("node-2", "10.244.2.0/24")
			c.meet(peer)
			c.pass()

			subnet := c.snapshot().Claims[0].Prefix
			if test.hasPod {
				address := subnet.Addr().Next().Next()
				c.self.announcement.Pods = []record.Pod{{Namespace: "default", Name: "web", Addresses: []netip.Addr{address}}}
			}
			with.SubnetLengthIPv4 = 26
			without := with
			without.Roster = with.Roster[1:]
			if c.configure(with); test.notices {
				c.configure(without)
			}

			c.handle(gossip.Message(record.Encode(ledger.Tombstone{What: "node-1", Clock: c.self.record.Latest()})))
			c.pass()
			if test.restart {
				var err error
				if c, err = openTestCore(c.store.dir, without); err != nil {
					t.Fatal(err)
				}
			}
			if test.taken {
				peer = c.record("node-2", subnet.String())
				peer.Version++
			}

			c.meet(peer)
			c.configure(with)
			c.pass()
			got := c.snapshot().Claims
			if len(got) != 1 || got[0].Stage != ledger.Confirmed || got[0].Prefix.Overlaps(subnet) == test.taken ||
				(got[0].Prefix == subnet) == test.taken {
				t.Errorf("claims %v; the node had %s", got, subnet)
			}
		})
	}
}

// TestClaimsInUnconfirmedRange checks that the claims of others count in a range in which this node makes none.
func TestClaimsInUnconfirmedRange(t *testing.T) {
	c := newTestCore(t, Settings{
		Roster: []RosterNode{{Name: "node-1"}, {Name: "node-2"}},
		Policy: ledger.Policy{FormerCIDRs: []netip.Prefix{netip.MustParsePrefix("10.245.0.0/16")}, SubnetLengthIPv4: 24, NeedsClaim: true},
	})
	c.meet(c.record("node-2", "10.245.2.0/24"))
	c.pass()

	if got := c.snapshot(); c.owner("10.245.2.0/24") != "node-2" || len(got.Claims) != 1 || !c.settings.InPodRanges(got.Claims[0].Prefix) {
		t.Errorf("owners %v", got.Owners)
	}
}
