package membership

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// claims holds the claims of all nodes, and what this node does about its own.
type claims struct {
	ledger  *ledger.Ledger
	clock   ledger.Clock
	claimer ledger.Claimer
	// restored are the subnets from the state directory that the cluster may have given away; see recheckClaims.
	restored map[netip.Prefix]bool

	// isDigestStale says that the ledger may have changed since digest was computed; see refreshDigest.
	isDigestStale bool

	digest    string    // of the ledger
	published string    // digest in this node's record
	changed   time.Time // when the digest, the members or the documents last changed
	cleaned   time.Time // when expired entries were last removed

	// readySince is when claimNeeds last became empty; zero: it is not.
	readySince time.Time
	mayPropose bool

	proposal uint64                // version of this node's record that has the latest proposal
	acked    map[string]uint64     // by peer: the latest version that it has acknowledged
	asked    map[string]time.Time  // by peer: when it was last asked to
	digests  map[string]string     // by peer: that of its ledger, if a record has arrived since the peer was found alive
	owed     map[ledger.Key]bool   // the peers whose proposed claims this node has yet to acknowledge
	early    map[string]record.Ack // by peer; see keepEarlyAck
}

func newClaims(f files) claims {
	c := claims{ledger: ledger.New(), acked: map[string]uint64{}, asked: map[string]time.Time{}, digests: map[string]string{}}
	c.owed = map[ledger.Key]bool{}
	c.early = map[string]record.Ack{}
	c.claimer = ledger.Claimer{Node: f.identity.Node, ID: f.identity.ID, Birth: f.identity.Birth}
	if f.claims.ID == f.identity.ID {
		c.claimer.Claims, c.claimer.Replaces = f.claims.Claims, f.claims.Replaces
		c.claimer.Dropped = slices.DeleteFunc(f.dropped, func(p netip.Prefix) bool { return p != p.Masked() })
	}

	c.restored = map[netip.Prefix]bool{}
	for _, own := range c.claimer.Claims {
		c.restored[own.Prefix] = f.ledger.Peers
	}

	for _, r := range f.ledger.Records {
		f.ledger.Entries = append(f.ledger.Entries, r.Entry)
	}
	for _, e := range f.ledger.Entries {
		if e.Check() == nil {
			c.ledger.Put(e)
		}
	}
	for _, t := range f.ledger.Tombstones {
		if t.Check() == nil {
			c.ledger.Bury(t)
		}
	}
	c.clock.Observe(c.ledger.Latest())
	for _, own := range c.claimer.Claims {
		c.clock.Observe(own.Epoch)
	}
	c.digest = c.ledger.Digest()
	return c
}

// hasAcked reports whether a peer has acknowledged the latest proposal.
func (c *claims) hasAcked(peer string) bool { return c.acked[peer] >= c.proposal }

func (c *claims) ack(peer string, version uint64) { c.acked[peer] = max(c.acked[peer], version) }

func (c *claims) forgetAck(peer string) {
	delete(c.acked, peer)
	delete(c.asked, peer)
	delete(c.digests, peer)
}

// unsettled reports whether this node is about to propose, confirm or publish
// something.
func (c *claims) unsettled() bool {
	return c.claimer.Has(ledger.Proposed) || c.published != c.digest || !c.readySince.IsZero() && !c.mayPropose
}

// claimNeeds returns what is missing for a new claim, or "".
func (c *core) claimNeeds(now time.Time) string {
	switch {
	case !c.roster.known:
		return "the documents"
	case !c.roster.includes(c.self.Node):
		return fmt.Sprintf("a Node document with the name %s", c.self.Node)
	case now.Before(c.opts.BuildTime):
		return fmt.Sprintf("the clock to be set: it shows %s, before this program was built", now.UTC().Format(time.DateOnly))
	case c.roster.onlyHas(c.self.Node):
		return ""
	case c.network.Waiting != "":
		return c.network.Waiting
	case c.conflicts.has(c.self.Node, now), c.findClone(now) != "":
		return "another node to stop using its name or ID"
	case !c.joining.exchanged() && !c.mayStartAlone():
		return "another node to answer"
	}
	return ""
}

// updateMayPropose decides whether new claims may be made: nothing blocks them,
// all absent nodes were dialled, and nothing has changed for a while.
func (c *core) updateMayPropose(now time.Time) {
	s := &c.claims
	s.mayPropose = false
	if c.claimNeeds(now) != "" {
		s.readySince = time.Time{}
		return
	}
	if s.readySince.IsZero() {
		s.readySince = now
	}
	ready, t := now.Sub(s.readySince), c.opts.Timing
	s.mayPropose = ready >= t.QuietLimit ||
		ready >= t.Quiet && now.Sub(s.changed) >= t.Quiet && c.joining.dialedAll(c.absent())
}

// stepClaims reconsiders this node's claims. The result is written to disk
// before it is published; if that fails nothing changes.
func (c *core) stepClaims(now time.Time) {
	if !c.roster.known {
		return
	}
	c.refreshDigest()
	c.updateMayPropose(now)
	c.recheckClaims(now)
	alive, since := c.members.alive(c.roster)
	c.ackByDigest(alive)

	before, clock := c.claims.claimer, c.claims.clock
	next, changed := before.Step(ledger.Inputs{
		Now: now, Policy: c.settings.Policy, Ledger: c.claims.ledger,
		MayPropose: c.claims.mayPropose, Alone: c.mayStartAlone(),
		Alive: alive, PeersSince: since, Acknowledged: c.claims.hasAcked,
		IsOwnStamp:   func(s ledger.Stamp) bool { return slices.Contains(c.self.stamps, s) },
		InUse:        c.isInUse,
		ConfirmAfter: c.opts.Timing.Confirm,
	}, &clock)
	if changed {
		if c.store.err = c.saveClaims(next); c.store.err != nil {
			return
		}
	}
	c.claims.claimer, c.claims.clock = next, clock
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
	c.publish(now)
	if next.ProposedAt.Equal(now) {
		c.claims.proposal = c.self.record.Version
	}
}

// storeEntry stores the claims of a node.
func (c *core) storeEntry(e ledger.Entry) {
	old := c.claims.ledger.Entry(e.Key())
	c.claims.clock.Observe(e.Latest())
	// An epoch is plausible if two nodes claimed the same subnet while they were
	// separated; then the earlier claim wins.
	if epoch := c.claims.ledger.Backdated(e); epoch > 0 {
		c.opts.Log.Warn("claims ignored: their false age would take a subnet from another node", "node", e.Node)
		c.bury(ledger.Tombstone{What: e.Node, Clock: epoch})
	}
	if c.claims.ledger.Put(e) && (!slices.Equal(old.Claims, e.Claims) || !slices.Equal(old.Replaces, e.Replaces)) {
		c.ledgerChanged()
		c.oweAck(e)
	}
}

// ledgerChanged must be called after claims or tombstones changed.
func (c *core) ledgerChanged() {
	c.store.ledgerChanged = true
	c.claims.isDigestStale = true
	c.buryRemoved()
}

// refreshDigest computes the digest of a changed ledger. That visits all claims, so it is done once for many changes.
func (c *core) refreshDigest() {
	if !c.claims.isDigestStale {
		return
	}

	c.claims.isDigestStale = false
	if digest := c.claims.ledger.Digest(); digest != c.claims.digest {
		c.claims.digest, c.claims.changed = digest, c.now()
	}
}

// storeTombstone stores a tombstone and reports whether it is new.
func (c *core) storeTombstone(t ledger.Tombstone) bool {
	c.claims.clock.Observe(t.Clock)
	if !c.claims.ledger.Bury(t) {
		return false
	}
	c.ledgerChanged()
	return true
}

// bury stores a tombstone and gossips it if it is new.
func (c *core) bury(t ledger.Tombstone) {
	if c.storeTombstone(t) {
		c.broadcast(record.Encode(t))
	}
}

// buryRemoved voids the claims of nodes that left the roster. It does not void
// those of nodes that the roster never had, because the documents of this node
// may be older than those of others. The tombstone has the stamp of the node's own
// entry. By that the node knows that it may reclaim its subnets if it is added again.
func (c *core) buryRemoved() {
	if len(c.roster.removed) == 0 {
		return
	}
	for _, o := range c.claims.ledger.Claims() {
		if c.roster.removed[o.Node] {
			c.bury(ledger.Tombstone{What: o.Node, Clock: c.claims.ledger.Entry(o.Key).Latest()})
		}
	}
}

const (
	cleanEvery = time.Minute
	// forgetAfter is how old the entry of a failed node is when it is removed, see
	// isObsolete.
	forgetAfter = 48 * time.Hour
)

// expire voids the claims of nodes that have failed for longer than the
// retention, if there is no roster, and removes obsolete entries.
func (c *core) expire(now time.Time) {
	if now.Sub(c.claims.cleaned) < cleanEvery {
		return
	}
	c.claims.cleaned = now
	expires := c.roster.known && len(c.settings.Roster) == 0 && c.joining.exchanged() && c.settings.Retention > 0
	for _, e := range c.claims.ledger.Entries() {
		if e.Node == c.self.Node || c.members.isAlive(e.Node) {
			continue
		}
		if expires && now.Sub(e.Stamp.Time()) > c.settings.Retention+refreshEvery && c.claims.ledger.Tombstone(e.Node) < e.Latest() {
			c.opts.Log.Info("peer removed: it has failed for longer than subnetRetention", "node", e.Node)
			c.bury(ledger.Tombstone{What: e.Node, Clock: e.Latest()})
		}
		if c.isObsolete(e, now) {
			delete(c.members.expected, e.Node)
			c.records.Remove(e.Key())
			c.claims.ledger.Remove(e.Key())
			c.store.ledgerChanged = true
		}
	}
}

// isObsolete reports whether an entry is no longer needed: its node failed long
// ago, is not in the documents, and has no claims that count. With a roster, claims
// of other nodes do not count.
func (c *core) isObsolete(e ledger.Entry, now time.Time) bool {
	_, inRoster := c.roster.nodes[e.Node]
	return c.roster.known && !inRoster && !c.members.isAlive(e.Node) &&
		now.Sub(e.Latest().Time()) >= forgetAfter && (len(c.roster.nodes) > 0 || !c.claims.ledger.Needed(e))
}

// release voids the claims of a node or of a subnet, and returns once that is on
// disk.
func (c *core) release(what string) error {
	if p, err := netip.ParsePrefix(what); err == nil {
		what = p.Masked().String()
	}
	found := slices.ContainsFunc(c.claims.ledger.Claims(), func(o ledger.NodeClaim) bool { return o.Node == what || o.Prefix.String() == what })

	// Without a roster, only a release ends the wait for a failed node, also if it has no claim.
	isGone := len(c.settings.Roster) == 0 && c.peerNames()[what] && !c.members.isAlive(what)
	if !found && !isGone {
		return fmt.Errorf("release %s: no node or subnet of this name has a claim", what)
	}
	t := ledger.Tombstone{What: what, Clock: c.claims.clock.Next(c.now())}
	c.storeTombstone(t)
	if err := c.saveLedger(); err != nil {
		return fmt.Errorf("release %s: %w", what, err)
	}
	c.broadcast(record.Encode(t))
	c.opts.Log.Info("claims released", "what", what)
	return nil
}
