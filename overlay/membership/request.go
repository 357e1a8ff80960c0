package membership

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// onSummary requests the records that a peer has and this node lacks. Once they
// have arrived the two have exchanged all records.
func (x *exchange) onSummary(s record.Summary, now time.Time) {
	x.intake.onTombstones(s.Tombstones, now)

	// Most of what it offers is on its way from another peer.
	if lag.Overloaded() && len(x.requested) > 0 {
		x.postponed = &s
		return
	}

	var lacking []string
	for _, state := range s.Have {
		if state.TooFarAhead(now) {
			x.dropped.drop("clock", errors.New(state.Node))
		} else if state.Key() == x.self.key() {
			x.publisher.checkGeneration(state, "", now)
		} else if (x.peers.records.Lacks(state) || x.onlyPeersCanComplete(state)) && !slices.Contains(lacking, state.Node) {
			lacking = append(lacking, state.Node)
		}
	}
	if len(lacking) == 0 {
		x.peers.setExchanged(s.From, now)
		return
	}
	x.requested[s.From] = now
	x.outbox.send(s.From, record.Request{From: x.self.Node, Nodes: lacking[:min(len(lacking), record.MaxRequested)]})
}

// onlyPeersCanComplete reports whether this node has a partial record in this state,
// and cannot ask its node for the whole one.
func (x *exchange) onlyPeersCanComplete(state ledger.State) bool {
	known, _ := x.peers.records.Get(state.Key())
	return known.Partial && known.State == state && !x.peers.members.isRunning(state.Key())
}

const (
	// maxRequests is how many peers are asked for all records at a time.
	maxRequests  = 3
	requestEvery = time.Second // to the same peer
)

// requestRecords requests records that are partial or lack deltas. If this node has
// not joined yet it instead requests all records of a few peers, because a
// push/pull can fail halfway: then both nodes see each other alive and none
// dials again.
func (x *exchange) requestRecords(now time.Time) {
	if s := x.postponed; s != nil && len(x.requested) == 0 {
		x.postponed = nil
		x.onSummary(*s, now)
	}

	allowance := lag.Allowance()
	if now.Sub(x.completed) >= x.pace.routinePause() {
		x.requestIncomplete(now, allowance)
	}

	requested := x.requested
	if !x.peers.joining.exchanged() && len(requested) == 0 {
		alive, _ := x.peers.alive()
		for _, name := range randomPeers(alive, maxRequests) {
			requested[name] = time.Time{}
		}
	}
	for name, at := range requested {
		if !x.peers.members.isAlive(name) {
			delete(requested, name)
		} else if now.Sub(at) >= requestEvery+allowance {
			requested[name] = now
			x.requestAll(name)
		}
	}
}

// requestIncomplete requests the records that are partial or lack deltas.
func (x *exchange) requestIncomplete(now time.Time, allowance time.Duration) {
	due := x.peers.records.DueRequests(now.Add(-allowance), x.peers.members.isRunning)
	if len(due) == 0 || !x.peers.joining.exchanged() { // before, the answer would be mistaken for all records
		return
	}
	x.completed = now

	if lag.Overloaded() || (x.peers.members.isLarge() && len(due) > maxRequests) { // one stream instead of many
		x.outbox.send(x.sourceOf(due), record.Request{From: x.self.Node, Nodes: due[:min(len(due), record.MaxRequested)]})
		return
	}
	for _, name := range due {
		x.outbox.send(name, record.Request{From: x.self.Node, Nodes: []string{name}})
	}
}

// directRequests is how many nodes ask the owner of a record, on average, if they ask for many records at once.
const directRequests = 6

// sourceOf returns the one peer to ask for the records of some alive nodes. A few nodes ask
// one of those, and pass its record on to the others. A node that starts could not answer them all.
func (x *exchange) sourceOf(nodes []string) string {
	alive, _ := x.peers.alive()
	if len(alive) == 0 || rand.N(len(alive)) < directRequests {
		return nodes[rand.N(len(nodes))]
	}
	return alive[rand.N(len(alive))]
}

// randomPeers returns at most n of the peers, and changes the slice. They are random, or all nodes would ask the same ones.
func randomPeers(peers []string, n int) []string {
	if len(peers) <= n {
		return peers
	}

	rand.Shuffle(len(peers), func(a, b int) { peers[a], peers[b] = peers[b], peers[a] })
	return peers[:n]
}
