package membership

import (
	"cmp"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// requestFirstHand asks the alive peers whose records are not verified or not complete. No peer can answer for
// another, so an overloaded node asks each one too, but only a few at a time.
func (c *core) requestFirstHand(now time.Time) {
	allowance := lag.Allowance()
	awaited := c.awaitedPeers(now.Add(-allowance))
	c.firstHand.pause = min(time.Duration(max(1, len(awaited)-fewAwaited+1))*firstHandEvery, maxFirstHandPause)

	if lag.Overloaded() && len(awaited) > fewAwaited {
		if now.Sub(c.firstHand.requested) < min(firstHandEvery+4*allowance, maxFirstHandPause) {
			return
		}
		awaited = awaited[:max(fewAwaited, len(awaited)/overloadedBatches)]
	}

	for _, name := range awaited {
		from, pause := c.firstHand.sources[name], c.firstHand.pause
		if !from.verified && from.attempts == 1 {
			pause = firstHandEvery // the first request may have come too early
		}

		if now.Sub(from.requested) >= pause+allowance+lag.RoundTrip(name)/2 {
			c.firstHand.requested = now
			from.requested = now
			from.attempts++
			c.sendRequest(name, from)
		}
	}
}

const (
	// maxTunnelledPacket is the largest message that is sent as a packet, in bytes. No router sees its fragments in the tunnel.
	maxTunnelledPacket = 3600
	// streamEvery says which attempts use a stream nevertheless, because a host's firewall may drop packets or fragments.
	streamEvery = 4
)

// sendRequest asks a peer for its record.
//
// In a tunnel it prefers a packet. A stream takes nine, and both kernels retransmit those to a relay that is already overloaded.
func (c *core) sendRequest(name string, from *source) {
	r := record.Request{From: c.self.Node, Nodes: []string{name}, Nonce: from.nonce}
	r.Packet = c.roster.nodes[name].Tunnelled && !c.members.byName[name].tcpOnly && from.attempts%streamEvery != 0

	c.sendSealed(name, record.Encode(r), r.Packet)
}

// answerFirstHand sends this node's record to a peer that has requested it.
func (c *core) answerFirstHand(name string, r record.Request) {
	answer := record.Records{From: c.self.Node, Records: []record.Record{c.self.record}, Nonce: r.Nonce}
	c.sendSealed(name, record.Encode(answer), r.Packet)
}

func (c *core) sendSealed(name string, message []byte, prefersPacket bool) {
	to, sealed := c.members.byName[name].address, c.sealFor(name, message)

	if prefersPacket && len(sealed) <= maxTunnelledPacket {
		c.out.SendPacket(name, to, sealed)
	} else {
		c.out.Send(name, to, sealed)
	}
}

// awaitedPeers returns the alive peers that owe their records at a time, in the order of their last requests.
func (c *core) awaitedPeers(at time.Time) []string {
	sources := c.firstHand.sources
	isAlive := func(key ledger.Key) bool { return sources[key.Node] != nil && c.members.isAlive(key.Node) }
	for _, name := range c.records.DueRequests(at, isAlive) {
		sources[name].challenge()
	}

	var out []string
	for name, from := range sources {
		if !from.verified {
			from.challenge()
		}

		if !c.members.isAlive(name) {
			from.attempts = 0
		} else if from.nonce != "" {
			out = append(out, name)
		}
	}

	// The random nonces keep all nodes from asking the same peer first.
	slices.SortFunc(out, func(a, b string) int {
		return cmp.Or(sources[a].requested.Compare(sources[b].requested), cmp.Compare(sources[a].nonce, sources[b].nonce))
	})
	return out
}

// overloadedBatches is in how many batches an overloaded node of a large cluster asks its peers.
const overloadedBatches = 16

// firstHandEvery is how often a peer is asked. It is shorter than requestEvery, because the first request
// often arrives before the peer finds its sender alive, and no other node can answer in its place.
const firstHandEvery = 400 * time.Millisecond

// If more than fewAwaited peers owe an answer, they share that pace, down to one request in maxFirstHandPause.
// A line or a relay that they all use is then likely to be full.
const (
	fewAwaited        = 3
	maxFirstHandPause = 10 * time.Second
)

// quickAttempts is how many requests follow each other at that pace. Later ones wait until something else wakes the core.
const quickAttempts = 25

// awaitsAnswer reports whether an alive peer is expected to answer a request soon.
func (c *core) awaitsAnswer() bool {
	for name, from := range c.firstHand.sources {
		if from.nonce != "" && from.attempts < quickAttempts && c.members.isAlive(name) {
			return true
		}
	}
	return false
}
