package membership

import (
	"cmp"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// requestRecords asks the alive peers whose records are not verified or not complete. No peer can answer for
// another, so an overloaded node asks each one too, but only a few at a time.
func (f *firstHand) requestRecords(now time.Time) {
	allowance := lag.Allowance()
	awaited := f.awaitedPeers(now.Add(-allowance))
	f.pause = min(time.Duration(max(1, len(awaited)-fewAwaited+1))*firstHandEvery, maxFirstHandPause)

	if lag.Overloaded() && len(awaited) > fewAwaited {
		if now.Sub(f.requested) < min(firstHandEvery+4*allowance, maxFirstHandPause) {
			return
		}
		awaited = awaited[:max(fewAwaited, len(awaited)/overloadedBatches)]
	}

	for _, name := range awaited {
		from, pause := f.sources[name], f.pause
		if !from.verified && from.attempts == 1 {
			pause = firstHandEvery // the first request may have come too early
		}

		if now.Sub(from.requested) >= pause+allowance+lag.RoundTrip(name)/2 {
			f.requested = now
			from.requested = now
			from.attempts++
			f.sendRequest(name, from)
		}
	}
}

// streamEvery says which requests in a tunnel use a stream, because a host's firewall may drop packets or fragments.
const streamEvery = 4

// sendRequest asks a peer for its record.
//
// In a tunnel it prefers a packet. A stream takes nine, and both kernels retransmit those to a relay that is already overloaded.
func (f *firstHand) sendRequest(name string, from *source) {
	r := record.Request{From: f.self.Node, Nodes: []string{name}, Nonce: from.nonce}
	r.Packet = f.peers.roster.nodes[name].Tunnelled && !f.peers.members.byName[name].tcpOnly && from.attempts%streamEvery != 0

	f.outbox.sendSealed(name, record.Encode(r), r.Packet)
}

// onRequest sends this node's record to a peer that has requested it.
func (f *firstHand) onRequest(name string, r record.Request) {
	answer := record.Records{From: f.self.Node, Records: []record.Record{f.self.record}, Nonce: r.Nonce}
	f.outbox.sendSealed(name, record.Encode(answer), r.Packet)
}

// awaitedPeers returns the alive peers that owe their records at a time, in the order of their last requests.
func (f *firstHand) awaitedPeers(at time.Time) []string {
	sources := f.sources
	isAlive := func(key ledger.Key) bool { return sources[key.Node] != nil && f.peers.members.isAlive(key.Node) }
	for _, name := range f.peers.records.DueRequests(at, isAlive) {
		sources[name].challenge()
	}

	var out []string
	for name, from := range sources {
		if !from.verified {
			from.challenge()
		}

		if !f.peers.members.isAlive(name) {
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
func (f *firstHand) awaitsAnswer() bool {
	for name, from := range f.sources {
		if from.nonce != "" && from.attempts < quickAttempts && f.peers.members.isAlive(name) {
			return true
		}
	}
	return false
}
