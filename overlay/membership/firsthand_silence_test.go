package membership

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/record"
)

// sendCounter counts the streams that a core opens.
type sendCounter struct {
	discard
	streams int
}

func (s *sendCounter) Send(string, netip.AddrPort, ...[]byte) { s.streams++ }

func TestOverloadedNodeAsksFewPeersAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const peers = 49
		c := newTestCore(t, keyedSettings(1, peers+1))
		out := &sendCounter{}
		c.outbox.sender = out

		for i := 2; i <= peers+1; i++ {
			r := c.record(nodeName(i), "10.244.2.0/24")
			c.handle(gossip.Member{Name: r.Node, Address: nodePort(i), Meta: record.Metadata{ID: r.ID, Boot: r.Boot}.Encode(), Alive: true})
		}

		for range 5 {
			time.Sleep(2 * time.Second)
			lag.Observe(time.Second)
			c.at = c.at.Add(2 * time.Second)
			c.settle()
		}
		if out.streams != 3 {
			t.Errorf("%d requests to %d peers", out.streams, peers)
		}

		c.at = c.at.Add(c.opts.Timing.GiveUp)
		if got := fmt.Sprint(c.snapshot().Problems); strings.Contains(got, "are ignored") {
			t.Errorf("it blames its peers: %.200s", got)
		}

		time.Sleep(time.Minute)
		if c.settle(); out.streams != 3+peers {
			t.Errorf("%d requests after the overload, want %d", out.streams, 3+peers)
		}
	})
}

func TestOnlyAWrongSealBlamesAKey(t *testing.T) {
	for isTunnelled, want := range map[bool]string{false: "TCP port", true: "TCP between the tunnel addresses"} {
		settings := keyedSettings(1, 2)
		for i := range settings.Roster {
			settings.Roster[i].Tunnelled = isTunnelled
			settings.Roster[i].Gossip = nodePort(i + 1)
		}

		c := newTestCore(t, settings)
		c.meet(c.record("node-2", "10.244.2.0/24"))
		c.at = c.at.Add(2 * time.Minute)
		if got := fmt.Sprint(c.snapshot().Problems); strings.Contains(got, "key") || !strings.Contains(got, want) {
			t.Errorf("after silence: %s", got)
		}

		c.handle(gossip.Message(sealedAs("node-2", 3, record.Encode(record.Request{From: "node-2"}))))
		if got := fmt.Sprint(c.snapshot().Problems); !strings.Contains(got, "another key") {
			t.Errorf("after a wrong seal: %s", got)
		}
	}
}
