package membership

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/ledger"
)

// claimant proposes, confirms and gives up the claims of this node. ledger.Claimer has the rules. The claimant
// gathers its inputs, and saves and publishes its result.
type claimant struct {
	opts      *Options
	settings  *Settings
	self      *self
	peers     *peerTable
	store     *store
	namesakes *namesakes
	claims    *claims
	acks      *acks
	publisher *publisher

	// restored are the subnets from the state directory that the cluster may have given away; see recheckClaims.
	restored map[netip.Prefix]bool
	// readySince is when claimNeeds last became empty; zero: it is not.
	readySince time.Time
	mayPropose bool
}

// restore notes the claims that this node starts with.
func (c *claimant) restore(f ledgerFile) {
	c.self.claimer.ProposedAt = c.peers.joining.started

	c.restored = map[netip.Prefix]bool{}
	for _, own := range c.self.claimer.Claims {
		c.restored[own.Prefix] = f.Peers
	}
}

// unsettled reports whether this node is about to propose, confirm or publish
// something.
func (c *claimant) unsettled() bool {
	return c.self.claimer.Has(ledger.Proposed) || c.publisher.digest != c.claims.digest || !c.readySince.IsZero() && !c.mayPropose
}

// claimNeeds returns what is missing for a new claim, or "".
func (c *claimant) claimNeeds(now time.Time) string {
	switch {
	case !c.peers.roster.known:
		return "the documents"
	case !c.peers.roster.includes(c.self.Node):
		return fmt.Sprintf("a Node document with the name %s", c.self.Node)
	case now.Before(c.opts.BuildTime):
		return fmt.Sprintf("the clock to be set: it shows %s, before this program was built", now.UTC().Format(time.DateOnly))
	case c.peers.roster.onlyHas(c.self.Node):
		return ""
	case c.self.network.Waiting != "":
		return c.self.network.Waiting
	case c.namesakes.conflicts.has(c.self.Node, now), c.namesakes.findClone(now) != "":
		return "another node to stop using its name or ID"
	case !c.peers.joining.exchanged() && !c.peers.mayStartAlone():
		return "another node to answer"
	}
	return ""
}

// updateMayPropose decides whether new claims may be made: nothing blocks them,
// all absent nodes were dialled, and nothing has changed for a while.
func (c *claimant) updateMayPropose(now time.Time) {
	c.mayPropose = false
	if c.claimNeeds(now) != "" {
		c.readySince = time.Time{}
		return
	}
	if c.readySince.IsZero() {
		c.readySince = now
	}
	ready, t := now.Sub(c.readySince), c.opts.Timing
	c.mayPropose = ready >= t.QuietLimit ||
		ready >= t.Quiet && now.Sub(c.claims.changed) >= t.Quiet && c.peers.joining.dialedAll(c.peers.absent())
}

// stepClaims reconsiders this node's claims. The result is written to disk
// before it is published; if that fails nothing changes.
func (c *claimant) stepClaims(now time.Time) {
	if !c.peers.roster.known {
		return
	}
	c.claims.refreshDigest()
	c.updateMayPropose(now)
	c.recheckClaims(now)
	alive, since := c.peers.alive()
	c.ackByDigest(alive)

	before, clock := c.self.claimer, c.claims.clock
	next, changed := before.Step(ledger.Inputs{
		Now: now, Policy: c.settings.Policy, Ledger: c.claims.ledger,
		MayPropose: c.mayPropose, Alone: c.peers.mayStartAlone(),
		Alive: alive, PeersSince: since, Acknowledged: c.acks.hasAcked,
		IsOwnStamp:   func(s ledger.Stamp) bool { return slices.Contains(c.publisher.stamps, s) },
		InUse:        c.isInUse,
		ConfirmAfter: c.opts.Timing.Confirm,
	}, &clock)
	if changed {
		if c.store.err = c.store.saveClaims(next); c.store.err != nil {
			return
		}
	}
	c.self.claimer, c.claims.clock = next, clock
	if !changed {
		return
	}
	for _, own := range next.Claims {
		if !slices.Contains(before.Claims, own) {
			c.opts.Log.Info("claim", "subnet", own.Prefix.String(), "stage", string(own.Stage), "epoch", own.Epoch.String())
		}
	}
	for _, own := range before.Claims {
		if !slices.ContainsFunc(next.Claims, func(o ledger.ClaimStatus) bool { return o.Prefix == own.Prefix }) {
			c.opts.Log.Info("claim dropped", "subnet", own.Prefix.String(), "was", string(own.Stage))
		}
	}
	c.publisher.publish(now)
	if next.ProposedAt.Equal(now) {
		c.acks.proposal = c.self.record.Version
	}
}

// onDigest notes the digest of the ledger that a peer has published.
func (c *claimant) onDigest(peer, digest string) {
	c.acks.digests[peer] = digest
	c.ackByDigest([]string{peer})
}

// ackByDigest takes it as an acknowledgement that a peer has published the digest of this node's ledger.
// That peer knows the same claims, including this node's.
func (c *claimant) ackByDigest(peers []string) {
	if !c.self.claimer.Has(ledger.Proposed) || c.claims.isDigestStale {
		return
	}

	for _, peer := range peers {
		if !c.acks.hasAcked(peer) && c.acks.digests[peer] == c.claims.digest {
			c.acks.ack(peer, c.self.record.Version)
		}
	}
}

// dropClaims forgets the claims of this node, because the documents pin all subnets.
func (c *claimant) dropClaims() {
	if next := c.self.claimer; len(next.Claims) > 0 {
		for _, own := range next.Claims {
			c.opts.Log.Info("claim dropped", "subnet", own.Prefix.String(), "was", string(own.Stage))
		}

		next.Claims = nil
		c.store.err = c.store.saveClaims(next) // if that fails, the next start drops them again
		c.self.claimer = next
	}
}
