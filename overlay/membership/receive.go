package membership

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/internal/seal"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// onMessage handles a message of another node.
func (c *core) onMessage(data []byte) {
	data, claimed := seal.Cut(data)
	message, err := record.Decode(data)
	if errors.Is(err, record.ErrVersion) {
		c.drop("version", err)
		return
	} else if err != nil {
		c.drop("malformed", err)
		return
	}

	now := c.now()
	if c.settings.NodeKeys {
		c.onFirstHand(message, data, claimed, now)
		return
	}

	switch m := message.(type) {
	case record.Delta:
		c.onDelta(m, data, now)
	case ledger.Tombstone:
		if c.acceptsTombstone(m, now) && c.storeTombstone(m) {
			c.broadcast(data) // as it arrived, with the fields of newer releases
		}
	case record.Request:
		if c.isMember(m.From, now) {
			c.onRequest(m)
		}
	case record.Records:
		if c.isMember(m.From, now) {
			c.onRecords(m, now)
		}
	case record.Proposal:
		if c.isMember(m.Head.Node, now) && c.accepts(m.Head.Entry, now) {
			c.onProposal(m, now)
		}
	case record.Ack:
		if c.isMember(m.From, now) {
			c.onAck(m, now)
		} else if len(data) <= record.MaxGossip {
			c.keepEarlyAck(m)
		}
	case record.Summary:
		if c.members.hasFailed(m.From) && c.roster.includes(m.From) {
			// After a partition, the first summary arrives before memberlist finds its sender alive.
			// Probes reveal missing records, but not missing tombstones.
			c.onTombstones(m.Tombstones, now)
		} else if c.isMember(m.From, now) {
			c.onSummary(m, now)
		}
	case record.Question:
		if c.isMember(m.From, now) {
			c.onQuestion(m)
		}
	case record.Answer:
		if c.isMember(m.From, now) {
			c.onAnswer(m)
		}
	case ledger.State:
		c.onState(m, now)
	case record.Checksum:
		c.onChecksum(m, now)
	}
}

func (c *core) drop(reason string, err error) {
	c.count(reason)
	c.opts.Log.Debug("gossip message dropped", "reason", reason, "error", err)
}

// isMember reports whether the sender of a message is an alive member. Messages
// of others are dropped.
func (c *core) isMember(name string, now time.Time) bool {
	if !c.roster.includes(name) {
		c.drop("unauthorized", errors.New("not a member"))
		return false
	}
	if !c.members.isAlive(name) {
		// This is no fault, so it is not counted: the first messages of a node that starts or
		// returns may arrive before memberlist finds it alive.
		return false
	}
	c.members.byName[name].lastSeen = now
	return true
}

// accepts reports whether an entry of another node may be stored.
func (c *core) accepts(e ledger.Entry, now time.Time) bool {
	if c.dropIfAhead(e, now) {
		return false
	}
	if e.Key() == c.self.key() {
		c.checkGeneration(e.State, e.Boot, now)
		return false
	}
	if !c.members.isRunning(e.Key()) && c.isFull(e.Key()) {
		c.drop("overflow", errors.New(e.Node))
		return false
	}
	return !c.isObsolete(e, now)
}

// dropIfAhead reports whether an entry is refused because the clock of its node is too far ahead.
func (c *core) dropIfAhead(e ledger.Entry, now time.Time) bool {
	if !e.Latest().TooFarAhead(now) && !e.TooFarAhead(now) {
		return false
	}

	c.drop("clock", errors.New(e.Node))
	if m := c.members.byName[e.Node]; m != nil && m.meta.ID == e.ID && m.meta.Boot == e.Boot {
		m.ahead = now
	}
	return true
}

// Limits for the installations that no alive node has: those of failed nodes, and
// those that another node invented. They are enough for 1,000 failed nodes.
const (
	maxEntries    = 2000
	maxAbsentSize = 8 << 20 // of their records, in bytes
)

// isFull reports whether there is no capacity for an installation that no alive node
// has.
func (c *core) isFull(key ledger.Key) bool {
	if count, _ := c.claims.ledger.Len(); count >= maxEntries && c.claims.ledger.Entry(key).ID == "" {
		return true
	}
	size := 0
	for r := range c.records.All() {
		if !c.members.isRunning(r.Key()) {
			size += r.EstimatedSize()
		}
	}
	return size >= maxAbsentSize
}

func (c *core) onDelta(d record.Delta, raw []byte, now time.Time) {
	if d.TooFarAhead(now) {
		c.drop("clock", errors.New(d.Node))
		return
	}
	if d.Key() == c.self.key() {
		boot := c.self.boot
		if d.Head != nil {
			boot = d.Head.Boot
		}
		c.checkGeneration(d.State, boot, now)
		return
	}
	if !c.records.IsNew(d) {
		c.duplicates++
		return
	}
	if d.Head != nil {
		if !c.accepts(d.Head.Entry, now) {
			return
		}
		c.storeEntry(d.Head.Entry)
	}
	if m := c.members.byName[d.Node]; m != nil {
		m.lastSeen = now
	}

	if !c.isLarge() { // its node may not reach all others
		c.broadcast(raw)
	}

	before, _ := c.records.Get(d.Key())
	isUrgent := d.Jump || len(d.Set)+len(d.Removed) > 0 || !sameService(before.Head, *d.Head)
	if isUrgent {
		c.hasUrgentNews = true
	} else {
		c.catchUp.changed = now
	}

	if r, changed := c.records.Apply(d, now); changed {
		c.recordChanged(r)
	} else if isUrgent {
		c.hurries = now.Add(hurryTime)
	}
}

// recordChanged must be called after a record of another node was stored.
func (c *core) recordChanged(r record.Record) {
	c.joining.hadPeers = true
	c.store.recordsChanged = true
	c.storeEntry(r.Entry)
	c.expectMember(r)

	if m := c.members.byName[r.Node]; m != nil && r.NodeKeys {
		m.sentNonce = false
	}

	if c.members.isRunning(r.Key()) {
		c.claims.digests[r.Node] = r.Ledger
		c.ackByDigest([]string{r.Node})
	}
}

// expectMember gives memberlist some time to find a node that has just started. In a large cluster its record
// often comes first, and all nodes would tell all others that it has failed.
func (c *core) expectMember(r record.Record) {
	entries, _ := c.claims.ledger.Len()
	_, isExpected := c.members.expected[r.Node]
	if entries <= smallCluster || isExpected || c.members.byName[r.Node] != nil {
		return
	}

	now, patience := c.now(), c.opts.Timing.GiveUp+3*lag.Allowance()
	if now.Sub(r.Stamp.Time()).Abs() < 3*patience {
		c.members.expected[r.Node] = now.Add(patience)
	}
}

func (c *core) onTombstones(all []ledger.Tombstone, now time.Time) {
	for _, t := range all {
		if c.acceptsTombstone(t, now) {
			c.bury(t)
		}
	}
}

// acceptsTombstone reports whether a tombstone of another node may be stored.
func (c *core) acceptsTombstone(t ledger.Tombstone, now time.Time) bool {
	if _, count := c.claims.ledger.Len(); count >= record.MaxTombstones {
		c.drop("overflow", errors.New(t.What))
		return false
	}
	if t.Clock.TooFarAhead(now) {
		c.drop("clock", errors.New(t.What))
		return false
	}
	return true
}

// maxRecords is the size of the records in one message, in bytes.
const maxRecords = 256 << 10

// onRequest sends the requested records, in several messages if they are large.
func (c *core) onRequest(r record.Request) {
	if r.Nonce != "" && !c.recordOf(r.From).NodeKeys {
		c.members.byName[r.From].sentNonce = true
	}

	message := record.Records{From: c.self.Node, Nonce: r.Nonce}
	var messages []any
	size := 0
	for _, known := range c.requestedRecords(r) {
		if r.Nonce != "" && (known.Key() != c.self.key() || c.self.record.Version == 0) {
			continue // a peer with node keys wants only what this run has published
		}
		n := known.EstimatedSize()
		if size > 0 && size+n > maxRecords {
			message.More = true
			messages = append(messages, message)
			message, size = record.Records{From: c.self.Node, Nonce: r.Nonce}, 0
		}
		message.Records = append(message.Records, known)
		size += n
	}
	if len(r.Nodes) == 0 {
		message.Tombstones = c.claims.ledger.Tombstones()
	}
	c.send(r.From, append(messages, message)...)
}

// requestedRecords returns the records that a request names, sorted by node.
func (c *core) requestedRecords(r record.Request) []record.Record {
	var out []record.Record
	if len(r.Nodes) == 0 {
		have := make(map[ledger.Key]ledger.State, len(r.Have))
		for _, state := range r.Have {
			have[state.Key()] = state
		}

		for known := range c.records.All() {
			if state, found := have[known.Key()]; !found || state.Before(known.State) {
				out = append(out, known)
			}
		}
		slices.SortFunc(out, func(a, b record.Record) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID)) })
		return out
	}

	for _, name := range slices.Compact(slices.Sorted(slices.Values(r.Nodes))) {
		out = append(out, c.records.OfNode(name)...)
	}
	return out
}

func (c *core) onRecords(m record.Records, now time.Time) {
	for _, r := range m.Records {
		r.Partial = r.Partial && r.Node != m.From // a node knows all fields of its own record
		known, _ := c.records.Get(r.Key())
		completes := known.Partial && !r.Partial && known.State == r.State

		if c.accepts(r.Entry, now) && (c.records.Lacks(r.State) || completes) {
			c.recordChanged(c.records.Put(r))
			c.hasUrgentNews = c.hasUrgentNews || isUrgent(known, r)
			c.onLaterRecord(now)
		}
	}
	c.onTombstones(m.Tombstones, now)
	if _, requested := c.joining.requested[m.From]; requested && !m.Push {
		c.joining.requested[m.From] = now // do not repeat the request while records arrive
		if !m.More {
			delete(c.joining.requested, m.From)
			c.setExchanged(m.From, now)
		}
	}
}

func (c *core) setExchanged(peer string, now time.Time) {
	if c.joining.setExchanged(now) {
		c.opts.Log.Info("gossip joined", "through", peer)
	}
}
