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
func (c *core) onSummary(s record.Summary, now time.Time) {
	c.onTombstones(s.Tombstones, now)

	// Most of what it offers is on its way from another peer.
	if lag.Overloaded() && len(c.joining.requested) > 0 {
		c.joining.postponed = &s
		return
	}

	var lacking []string
	for _, state := range s.Have {
		if state.TooFarAhead(now) {
			c.drop("clock", errors.New(state.Node))
		} else if state.Key() == c.self.key() {
			c.checkGeneration(state, "", now)
		} else if (c.records.Lacks(state) || c.onlyPeersCanComplete(state)) && !slices.Contains(lacking, state.Node) {
			lacking = append(lacking, state.Node)
		}
	}
	if len(lacking) == 0 {
		c.setExchanged(s.From, now)
		return
	}
	c.joining.requested[s.From] = now
	c.send(s.From, record.Request{From: c.self.Node, Nodes: lacking[:min(len(lacking), record.MaxRequested)]})
}

// onlyPeersCanComplete reports whether this node has a partial record in this state,
// and cannot ask its node for the whole one.
func (c *core) onlyPeersCanComplete(state ledger.State) bool {
	known, _ := c.records.Get(state.Key())
	return known.Partial && known.State == state && !c.members.isRunning(state.Key())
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
func (c *core) requestRecords(now time.Time) {
	if s := c.joining.postponed; s != nil && len(c.joining.requested) == 0 {
		c.joining.postponed = nil
		c.onSummary(*s, now)
	}

	allowance := lag.Allowance()
	if now.Sub(c.joining.completed) >= c.routinePause() {
		c.requestIncomplete(now, allowance)
	}

	requested := c.joining.requested
	if !c.joining.exchanged() && len(requested) == 0 {
		alive, _ := c.members.alive(c.roster)
		for _, name := range randomPeers(alive, maxRequests) {
			requested[name] = time.Time{}
		}
	}
	for name, at := range requested {
		if !c.members.isAlive(name) {
			delete(requested, name)
		} else if now.Sub(at) >= requestEvery+allowance {
			requested[name] = now
			c.requestAll(name)
		}
	}
}

// requestIncomplete requests the records that are partial or lack deltas.
func (c *core) requestIncomplete(now time.Time, allowance time.Duration) {
	due := c.records.DueRequests(now.Add(-allowance), c.members.isRunning)
	if len(due) == 0 || !c.joining.exchanged() { // before, the answer would be mistaken for all records
		return
	}
	c.joining.completed = now

	if lag.Overloaded() || (c.isLarge() && len(due) > maxRequests) { // one stream instead of many
		c.send(c.sourceOf(due), record.Request{From: c.self.Node, Nodes: due[:min(len(due), record.MaxRequested)]})
		return
	}
	for _, name := range due {
		c.send(name, record.Request{From: c.self.Node, Nodes: []string{name}})
	}
}

// directRequests is how many nodes ask the owner of a record, on average, if they ask for many records at once.
const directRequests = 6

// sourceOf returns the one peer to ask for the records of some alive nodes. A few nodes ask
// one of those, and pass its record on to the others. A node that starts could not answer them all.
func (c *core) sourceOf(nodes []string) string {
	alive, _ := c.members.alive(c.roster)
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
