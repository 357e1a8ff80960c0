package membership

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/record"
)

func tunnelledSettings(nodes int) Settings {
	s := keyedSettings(1, nodes)
	for i := range s.Roster {
		s.Roster[i].Tunnelled = true
		s.Roster[i].Gossip = nodePort(i + 1)
	}
	return s
}

// sendLog notes a p for each packet, and an s for each stream.
type sendLog struct {
	discard
	sent string
}

func (l *sendLog) Send(string, netip.AddrPort, ...[]byte)    { l.sent += "s" }
func (l *sendLog) SendPacket(string, netip.AddrPort, []byte) { l.sent += "p" }

func TestRecordsCrossTunnelsInPackets(t *testing.T) {
	for name, test := range map[string]struct {
		settings          Settings
		pods              int
		requests, answers string
	}{
		"tunnel":       {tunnelledSettings(2), 1, "pppsp", "pppsp"},
		"large record": {tunnelledSettings(2), 200, "pppsp", "sssss"},
		"no tunnel":    {keyedSettings(1, 2), 1, "sssss", "sssss"},
	} {
		c := newTestCore(t, test.settings)
		for i := range test.pods {
			c.self.announcement.Pods = append(c.self.announcement.Pods, announcePod(1, fmt.Sprint("pod-", i)).Pods...)
		}

		requests := &sendLog{}
		c.outbox.sender = requests
		c.meet(c.record("node-2", "10.244.2.0/24"))
		for i := 0; i < 60 && len(requests.sent) < 5; i++ {
			c.at = c.at.Add(time.Second)
			c.settle()
		}

		answers := &sendLog{}
		c.outbox.sender = answers
		for _, kind := range requests.sent {
			c.handle(gossip.Message(sealedAs("node-2", 2, record.Encode(record.Request{From: "node-2", Nonce: "ab", Packet: kind == 'p'}))))
		}

		if requests.sent != test.requests || answers.sent != test.answers {
			t.Errorf("%s: requests %s, answers %s", name, requests.sent, answers.sent)
		}
	}
}

// A round of 29 probes takes 35 s, in a random order. So one lost probe can leave a peer without an answer for three rounds.
func TestOneLostProbeOfLargeMeshIsNoBlockedPort(t *testing.T) {
	c := newTestCore(t, tunnelledSettings(30))
	for i := 2; i <= 30; i++ {
		r := c.record(nodeName(i), "10.244.2.0/24")
		c.handle(gossip.Member{Name: r.Node, Address: nodePort(i), Meta: record.Metadata{ID: r.ID, Boot: r.Boot}.Encode(), Alive: true})
	}
	c.outbox.sender = &relayCounter{}

	for _, want := range []bool{false, true} {
		c.at = c.at.Add(105 * time.Second)
		if c.settle(); c.peers.members.byName["node-2"].tcpOnly != want {
			t.Errorf("node-2 answers over TCP only: %t, want %t", !want, want)
		}
	}
}
