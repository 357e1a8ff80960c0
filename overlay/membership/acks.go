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

// acks records which peers have acknowledged the claims of this node.
type acks struct {
	proposal uint64               // version of this node's record that has the latest proposal
	acked    map[string]uint64    // by peer: the latest version that it has acknowledged
	asked    map[string]time.Time // by peer: when it was last asked to
	digests  map[string]string    // by peer: that of its ledger, if a record has arrived since the peer was found alive
}

func newAcks() *acks {
	return &acks{acked: map[string]uint64{}, asked: map[string]time.Time{}, digests: map[string]string{}}
}

// hasAcked reports whether a peer has acknowledged the latest proposal.
func (a *acks) hasAcked(peer string) bool { return a.acked[peer] >= a.proposal }

func (a *acks) ack(peer string, version uint64) { a.acked[peer] = max(a.acked[peer], version) }

func (a *acks) forget(peer string) {
	delete(a.acked, peer)
	delete(a.asked, peer)
	delete(a.digests, peer)
}

// reset forgets all acknowledgements. The first record of a new generation counts as a proposal.
func (a *acks) reset() {
	clear(a.acked)
	clear(a.asked)
	clear(a.digests)
	a.proposal = 1
}

// acknowledger exchanges proposals and acknowledgements with the peers, for their claims and for those of this node.
type acknowledger struct {
	opts      *Options
	self      *self
	peers     *peerTable
	pace      *pace
	outbox    *outbox
	namesakes *namesakes
	claims    *claims
	acks      *acks
	intake    *intake
	claimant  *claimant

	early map[string]record.Ack // by peer; see keepEarlyAck
}

// sendAcks acknowledges the proposed claims that have arrived since the last call. It follows stepClaims, so that
// this node has withdrawn a claim that loses against them.
func (a *acknowledger) sendAcks() {
	for key := range a.claims.owed {
		e := a.claims.ledger.Entry(key)
		if !isProposing(e) {
			delete(a.claims.owed, key)
			continue
		}
		if !a.peers.members.isRunning(key) || !a.peers.roster.known || !a.peers.roster.includes(key.Node) {
			continue // its record has come before memberlist has found it
		}

		delete(a.claims.owed, key)
		a.outbox.sendPacket(e.Node, a.ackFor(e))
	}
}

// triesPacket counts a proposal, and reports whether it or its answer takes a packet. In a crowded cluster every other one does,
// because a slow node is asked by all others. The rest take streams, since an overloaded node cannot tell whether UDP is blocked.
func (a *acknowledger) triesPacket(proposals *int) bool {
	*proposals++
	return a.peers.members.isCrowded() && *proposals%2 == 1
}

// onProposal stores the claims of a peer, and acknowledges them.
func (a *acknowledger) onProposal(p record.Proposal, now time.Time) {
	a.claims.storeEntry(p.Head.Entry)
	if a.triesPacket(&a.peers.members.byName[p.Head.Node].proposalsFrom) {
		a.claims.oweAck(p.Head.Entry)
		return
	}

	a.claimant.stepClaims(now)
	delete(a.claims.owed, p.Head.Key())
	a.outbox.send(p.Head.Node, a.ackFor(p.Head.Entry))
}

// ackFor returns the acknowledgement of a peer's claims, with everything that conflicts with them.
func (a *acknowledger) ackFor(e ledger.Entry) record.Ack {
	ack := record.Ack{From: a.self.Node, Proposal: e.State}
	if a.self.record.Version > 0 {
		ack.Entries = append(ack.Entries, a.self.record.Entry)
	}

	for _, o := range a.claims.ledger.Claims() {
		conflicts := func(claim ledger.Claim) bool { return claim.Prefix.Overlaps(o.Prefix) && o.Node != e.Node }
		if len(ack.Entries) < record.MaxConflicts && slices.ContainsFunc(e.Claims, conflicts) {
			ack.Entries = append(ack.Entries, a.claims.ledger.Entry(o.Key))
		}
	}

	for _, claim := range e.Claims {
		for _, what := range []string{e.Node, claim.Prefix.String()} {
			if at := a.claims.ledger.Tombstone(what); at > 0 {
				ack.Tombstones = append(ack.Tombstones, ledger.Tombstone{What: what, Clock: at})
			}
		}
	}
	return ack
}

func (a *acknowledger) onAck(ack record.Ack, now time.Time) {
	for _, e := range ack.Entries {
		if a.intake.accepts(e, now) {
			a.claims.storeEntry(e)
		}
	}
	a.intake.onTombstones(ack.Tombstones, now)
	if ack.Proposal.Key() == a.self.key() && ack.Proposal.Generation == a.self.Generation {
		a.acks.ack(ack.From, ack.Proposal.Version)
	}
}

// keepEarlyAck keeps the acknowledgement of a node that memberlist has not found yet. That is common while many nodes start.
func (a *acknowledger) keepEarlyAck(ack record.Ack) {
	if a.self.claimer.Has(ledger.Proposed) && a.peers.roster.includes(ack.From) && len(ack.Entries) > 0 && len(a.early) < maxEntries {
		a.early[ack.From] = ack
	}
}

// takeEarlyAck handles the acknowledgement that a new member has sent before, if it is from the same run of its daemon.
func (a *acknowledger) takeEarlyAck(name string, meta record.Metadata, now time.Time) {
	ack, found := a.early[name]
	delete(a.early, name)

	if found && ack.Entries[0].ID == meta.ID && ack.Entries[0].Boot == meta.Boot {
		a.onAck(ack, now)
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
func (a *acknowledger) requestAcks(now time.Time) {
	if !a.self.claimer.Has(ledger.Proposed) || a.namesakes.mustNotPublish(now) || a.self.record.Version == 0 ||
		now.Sub(a.self.claimer.ProposedAt) < a.opts.Timing.Confirm/2+2*a.pace.routinePause() {
		return
	}

	// While an overloaded cluster makes many claims at once, each would cost two streams to each peer.
	allowance := lag.Allowance()
	if lag.Overloaded() && now.Sub(a.claims.changed) < min(digestDelay+3*allowance, a.opts.Timing.QuietLimit) &&
		now.Sub(a.self.claimer.ProposedAt) < maxAckDelay {
		return
	}

	alive, _ := a.peers.alive()
	pause := proposeEvery
	if lag.Overloaded() { // a slow peer is asked by all others
		pause += allowance + time.Duration(len(alive))*proposeEvery/maxProposals
	}

	waiting := slices.DeleteFunc(alive, func(peer string) bool {
		return a.acks.hasAcked(peer) || now.Sub(a.acks.asked[peer]) < pause
	})
	for _, peer := range randomPeers(waiting, maxProposals) {
		a.acks.asked[peer] = now

		proposal := record.Proposal{Head: a.self.record.Head}
		if a.triesPacket(&a.peers.members.byName[peer].proposalsTo) {
			a.outbox.sendPacket(peer, proposal)
		} else {
			a.outbox.send(peer, proposal)
		}
	}
}
