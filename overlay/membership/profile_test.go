package membership

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/record"
)

// TestProfileWAN checks in simulated time that healthy nodes report nothing, and that a failure is noticed soon.
//
//gate:norace It takes about a minute with the race detector.
func TestProfileWAN(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(5 * time.Minute) }) // memberlist does not wait for its goroutines

		const nodes = 8
		c := newCluster(t, nodes)
		c.change = func(o *Options) { o.Profile, o.Timing = gossip.ProfileWAN, Timing{} }
		c.startAll(nodes)
		c.wait("the nodes settle", c.settled(1))

		for second := range 180 {
			time.Sleep(time.Second)
			for name, r := range c.nodes {
				if problems := r.Snapshot().Problems; len(problems) > 0 {
					t.Fatalf("%s after %d s: %v", name, second, problems)
				}
			}
		}

		c.fabric.split(map[netip.Addr]int{nodeAddr(nodes): 1})
		time.Sleep(20 * time.Second)
		if state := c.nodes["node-1"].Snapshot().Peer(nodeName(nodes)).State; state != record.Failed {
			t.Errorf("a node that was cut off 20 s ago is %s", state)
		}
	})
}
