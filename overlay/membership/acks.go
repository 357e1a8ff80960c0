package membership

import (
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// A claim is confirmed once each alive peer has acknowledged it. A peer does that in one of three ways, the cheapest first:
//
//   - It answers the news of the claim with a packet.
//   - It publishes the same digest of the ledger.
//   - It answers a proposal, which takes two streams. A crowded cluster tries packets first; see triesPacket.

// oweAck notes that the node of an entry waits for an acknowledgement, if it does.
func (c *core) oweAck(e ledger.Entry) {
	if e.Node != c.self.Node && isProposing(e) {
		c.claims.owed[e.Key()] = true
	}
}

func isProposing(e ledger.Entry) bool {
	return slices.ContainsFunc(e.Claims, func(claim ledger.Claim) bool { return !claim.Confirmed })
}

// sendAcks acknowledges the proposed claims that have arrived since the last call. It follows stepClaims, so that
// this node has withdrawn a claim that loses against them.
func (c *core) sendAcks() {
	for key := range c.claims.owed {
		e := c.claims.ledger.Entry(key)
		if !isProposing(e) {
			delete(c.claims.owed, key)
			continue
		}
		if !c.members.isRunning(key) || !c.roster.known || !c.roster.includes(key.Node) {
			continue // its record has come before memberlist has found it
		}

		delete(c.claims.owed, key)
		c.sendPacket(e.Node, c.ackFor(e))
	}
}

// triesPacket counts a proposal, and reports whether it or its answer takes a packet. In a crowded cluster every other one does,
// because a slow node is asked by all others. The rest take streams, since an overloaded node cannot tell whether UDP is blocked.
func (c *core) triesPacket(proposals *int) bool {
	*proposals++
	return c.isCrowded() && *proposals%2 == 1
}

// sendPacket sends a message that may get lost, unless it needs a stream.
func (c *core) sendPacket(name string, message any) {
	m := c.members.byName[name]
	encoded := c.sealFor(name, record.Encode(message))

	if len(encoded) <= record.MaxGossip && !m.tcpOnly {
		c.out.SendPacket(name, m.address, encoded)
	} else {
		c.out.Send(name, m.address, encoded)
	}
}

// onProposal stores the claims of a peer, and acknowledges them.
func (c *core) onProposal(p record.Proposal, now time.Time) {
	c.storeEntry(p.Head.Entry)
	if c.triesPacket(&c.members.byName[p.Head.Node].proposalsFrom) {
		c.oweAck(p.Head.Entry)
		return
	}

	c.stepClaims(now)
	delete(c.claims.owed, p.Head.Key())
	c.send(p.Head.Node, c.ackFor(p.Head.Entry))
}

// ackFor returns the acknowledgement of a peer's claims, with everything that conflicts with them.
func (c *core) ackFor(e ledger.Entry) record.Ack {
	ack := record.Ack{From: c.self.Node, Proposal: e.State}
	if c.self.record.Version > 0 {
		ack.Entries = append(ack.Entries, c.self.record.Entry)
	}

	for _, o := range c.claims.ledger.Claims() {
		conflicts := func(claim ledger.Claim) bool { return claim.Prefix.Overlaps(o.Prefix) && o.Node != e.Node }
		if len(ack.Entries) < record.MaxConflicts && slices.ContainsFunc(e.Claims, conflicts) {
			ack.Entries = append(ack.Entries, c.claims.ledger.Entry(o.Key))
		}
	}

	for _, claim := range e.Claims {
		for _, what := range []string{e.Node, claim.Prefix.String()} {
			if at := c.claims.ledger.Tombstone(what); at > 0 {
				ack.Tombstones = append(ack.Tombstones, ledger.Tombstone{What: what, Clock: at})
			}
		}
	}
	return ack
}

func (c *core) onAck(a record.Ack, now time.Time) {
	for _, e := range a.Entries {
		if c.accepts(e, now) {
			c.storeEntry(e)
		}
	}
	c.onTombstones(a.Tombstones, now)
	if a.Proposal.Key() == c.self.key() && a.Proposal.Generation == c.self.Generation {
		c.claims.ack(a.From, a.Proposal.Version)
	}
}

// keepEarlyAck keeps the acknowledgement of a node that memberlist has not found yet. That is common while many nodes start.
func (c *core) keepEarlyAck(a record.Ack) {
	if c.claims.claimer.Has(ledger.Proposed) && c.roster.includes(a.From) && len(a.Entries) > 0 && len(c.claims.early) < maxEntries {
		c.claims.early[a.From] = a
	}
}

// takeEarlyAck handles the acknowledgement that a new member has sent before, if it is from the same run of its daemon.
func (c *core) takeEarlyAck(name string, meta record.Metadata, now time.Time) {
	a, found := c.claims.early[name]
	delete(c.claims.early, name)

	if found && a.Entries[0].ID == meta.ID && a.Entries[0].Boot == meta.Boot {
		c.onAck(a, now)
	}
}

// ackByDigest takes it as an acknowledgement that a peer has published the digest of this node's ledger.
// That peer knows the same claims, including this node's.
func (c *core) ackByDigest(peers []string) {
	if !c.claims.claimer.Has(ledger.Proposed) || c.claims.isDigestStale {
		return
	}

	for _, peer := range peers {
		if !c.claims.hasAcked(peer) && c.claims.digests[peer] == c.claims.digest {
			c.claims.ack(peer, c.self.record.Version)
		}
	}
}

const (
	// maxProposals is how many peers are asked to acknowledge at a time.
	maxProposals = 8
	proposeEvery = time.Second // to the same peer
	// maxAckDelay is how long an overloaded node waits for a quiet ledger before it asks.
	maxAckDelay = 30 * time.Second
)

// requestAcks asks the peers that have not acknowledged this node's claims yet. Most
// acknowledge without being asked, so they get some time to do so.
func (c *core) requestAcks(now time.Time) {
	if !c.claims.claimer.Has(ledger.Proposed) || c.mustNotPublish(now) || c.self.record.Version == 0 ||
		now.Sub(c.claims.claimer.ProposedAt) < c.opts.Timing.Confirm/2+2*c.routinePause() {
		return
	}

	// While an overloaded cluster makes many claims at once, each would cost two streams to each peer.
	allowance := lag.Allowance()
	if lag.Overloaded() && now.Sub(c.claims.changed) < min(digestDelay+3*allowance, c.opts.Timing.QuietLimit) &&
		now.Sub(c.claims.claimer.ProposedAt) < maxAckDelay {
		return
	}

	alive, _ := c.members.alive(c.roster)
	pause := proposeEvery
	if lag.Overloaded() { // a slow peer is asked by all others
		pause += allowance + time.Duration(len(alive))*proposeEvery/maxProposals
	}

	waiting := slices.DeleteFunc(alive, func(peer string) bool {
		return c.claims.hasAcked(peer) || now.Sub(c.claims.asked[peer]) < pause
	})
	for _, peer := range randomPeers(waiting, maxProposals) {
		c.claims.asked[peer] = now

		proposal := record.Proposal{Head: c.self.record.Head}
		if c.triesPacket(&c.members.byName[peer].proposalsTo) {
			c.sendPacket(peer, proposal)
		} else {
			c.send(peer, proposal)
		}
	}
}
