package membership

import (
	"errors"
	"log/slog"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/seal"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// onMessage handles a message of another node.
func (c *core) onMessage(data []byte) {
	data, claimed := seal.Cut(data)
	message, err := record.Decode(data)
	if errors.Is(err, record.ErrVersion) {
		c.dropped.drop("version", err)
		return
	} else if err != nil {
		c.dropped.drop("malformed", err)
		return
	}

	now := c.opts.Now()
	if c.settings.NodeKeys {
		c.firstHand.onMessage(message, data, claimed, now)
		return
	}

	switch m := message.(type) {
	case record.Delta:
		c.exchange.onDelta(m, data, now)
	case ledger.Tombstone:
		if c.intake.acceptsTombstone(m, now) && c.claims.storeTombstone(m) {
			c.outbox.broadcast(data) // as it arrived, with the fields of newer releases
		}
	case record.Request:
		if c.intake.isMember(m.From, now) {
			c.exchange.onRequest(m)
		}
	case record.Records:
		if c.intake.isMember(m.From, now) {
			c.exchange.onRecords(m, now)
		}
	case record.Proposal:
		if c.intake.isMember(m.Head.Node, now) && c.intake.accepts(m.Head.Entry, now) {
			c.acknowledger.onProposal(m, now)
		}
	case record.Ack:
		if c.intake.isMember(m.From, now) {
			c.acknowledger.onAck(m, now)
		} else if len(data) <= record.MaxGossip {
			c.acknowledger.keepEarlyAck(m)
		}
	case record.Summary:
		if c.peers.members.hasFailed(m.From) && c.peers.roster.includes(m.From) {
			// After a partition, the first summary arrives before memberlist finds its sender alive.
			// Probes reveal missing records, but not missing tombstones.
			c.intake.onTombstones(m.Tombstones, now)
		} else if c.intake.isMember(m.From, now) {
			c.exchange.onSummary(m, now)
		}
	case record.Question:
		if c.intake.isMember(m.From, now) {
			c.questions.onQuestion(m)
		}
	case record.Answer:
		if c.intake.isMember(m.From, now) {
			c.questions.onAnswer(m)
		}
	case ledger.State:
		c.exchange.onState(m, now)
	case record.Checksum:
		c.exchange.onChecksum(m, now)
	}
}

// dropCounter counts the dropped messages by reason.
type dropCounter struct {
	log   *slog.Logger
	count func(reason string)
}

// drop counts a dropped message, and logs it.
func (d *dropCounter) drop(reason string, err error) {
	d.count(reason)
	d.log.Debug("gossip message dropped", "reason", reason, "error", err)
}

// intake checks what other nodes send before it is stored: the sender, the clock, and the limits on memory.
type intake struct {
	self      *self
	peers     *peerTable
	dropped   *dropCounter
	claims    *claims
	publisher *publisher
}

// isMember reports whether the sender of a message is an alive member. Messages
// of others are dropped.
func (in *intake) isMember(name string, now time.Time) bool {
	if !in.peers.roster.includes(name) {
		in.dropped.drop("unauthorized", errors.New("not a member"))
		return false
	}
	if !in.peers.members.isAlive(name) {
		// This is no fault, so it is not counted: the first messages of a node that starts or
		// returns may arrive before memberlist finds it alive.
		return false
	}
	in.peers.members.byName[name].lastSeen = now
	return true
}

// accepts reports whether an entry of another node may be stored.
func (in *intake) accepts(e ledger.Entry, now time.Time) bool {
	if in.dropIfAhead(e, now) {
		return false
	}
	if e.Key() == in.self.key() {
		in.publisher.checkGeneration(e.State, e.Boot, now)
		return false
	}
	if !in.peers.members.isRunning(e.Key()) && in.isFull(e.Key()) {
		in.dropped.drop("overflow", errors.New(e.Node))
		return false
	}
	return !in.claims.isObsolete(e, now)
}

// dropIfAhead reports whether an entry is refused because the clock of its node is too far ahead.
func (in *intake) dropIfAhead(e ledger.Entry, now time.Time) bool {
	if !e.Latest().TooFarAhead(now) && !e.TooFarAhead(now) {
		return false
	}

	in.dropped.drop("clock", errors.New(e.Node))
	if m := in.peers.members.byName[e.Node]; m != nil && m.meta.ID == e.ID && m.meta.Boot == e.Boot {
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
func (in *intake) isFull(key ledger.Key) bool {
	if count, _ := in.claims.ledger.Len(); count >= maxEntries && in.claims.ledger.Entry(key).ID == "" {
		return true
	}
	size := 0
	for r := range in.peers.records.All() {
		if !in.peers.members.isRunning(r.Key()) {
			size += r.EstimatedSize()
		}
	}
	return size >= maxAbsentSize
}

// onTombstones stores and gossips the tombstones that it accepts.
func (in *intake) onTombstones(all []ledger.Tombstone, now time.Time) {
	for _, t := range all {
		if in.acceptsTombstone(t, now) {
			in.claims.bury(t)
		}
	}
}

// acceptsTombstone reports whether a tombstone of another node may be stored.
func (in *intake) acceptsTombstone(t ledger.Tombstone, now time.Time) bool {
	if _, count := in.claims.ledger.Len(); count >= record.MaxTombstones {
		in.dropped.drop("overflow", errors.New(t.What))
		return false
	}
	if t.Clock.TooFarAhead(now) {
		in.dropped.drop("clock", errors.New(t.What))
		return false
	}
	return true
}
