package membership

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// claims keeps the ledger: the claims of all nodes, and the tombstones that void them.
type claims struct {
	opts     *Options
	settings *Settings
	self     *self
	peers    *peerTable
	store    *store
	outbox   *outbox

	ledger *ledger.Ledger // never replaced, because other parts read it
	clock  ledger.Clock

	digest string // of the ledger
	// isDigestStale says that the ledger may have changed since digest was computed; see refreshDigest.
	isDigestStale bool

	changed time.Time           // when the digest, the members or the documents last changed
	cleaned time.Time           // when expired entries were last removed
	owed    map[ledger.Key]bool // the peers whose proposed claims this node has yet to acknowledge
}

// restore fills the ledger with what an earlier run has saved.
func (c *claims) restore(f ledgerFile) {
	for _, r := range f.Records {
		f.Entries = append(f.Entries, r.Entry)
	}
	for _, e := range f.Entries {
		if e.Check() == nil {
			c.ledger.Put(e)
		}
	}
	for _, t := range f.Tombstones {
		if t.Check() == nil {
			c.ledger.Bury(t)
		}
	}

	c.clock.Observe(c.ledger.Latest())
	for _, own := range c.self.claimer.Claims {
		c.clock.Observe(own.Epoch)
	}
	c.digest = c.ledger.Digest()
}

// storeEntry stores the claims of a node.
func (c *claims) storeEntry(e ledger.Entry) {
	old := c.ledger.Entry(e.Key())
	c.clock.Observe(e.Latest())
	// An epoch is plausible if two nodes claimed the same subnet while they were
	// separated; then the earlier claim wins.
	if epoch := c.ledger.Backdated(e); epoch > 0 {
		c.opts.Log.Warn("claims ignored: their false age would take a subnet from another node", "node", e.Node)
		c.bury(ledger.Tombstone{What: e.Node, Clock: epoch})
	}
	if c.ledger.Put(e) && (!slices.Equal(old.Claims, e.Claims) || !slices.Equal(old.Replaces, e.Replaces)) {
		c.ledgerChanged()
		c.oweAck(e)
	}
}

// oweAck notes that the node of an entry waits for an acknowledgement, if it does.
func (c *claims) oweAck(e ledger.Entry) {
	if e.Node != c.self.Node && isProposing(e) {
		c.owed[e.Key()] = true
	}
}

func isProposing(e ledger.Entry) bool {
	return slices.ContainsFunc(e.Claims, func(claim ledger.Claim) bool { return !claim.Confirmed })
}

// ledgerChanged must be called after claims or tombstones changed.
func (c *claims) ledgerChanged() {
	c.store.ledgerChanged = true
	c.isDigestStale = true
	c.buryRemoved()
}

// refreshDigest computes the digest of a changed ledger. That visits all claims, so it is done once for many changes.
func (c *claims) refreshDigest() {
	if !c.isDigestStale {
		return
	}

	c.isDigestStale = false
	if digest := c.ledger.Digest(); digest != c.digest {
		c.digest, c.changed = digest, c.opts.Now()
	}
}

// storeTombstone stores a tombstone and reports whether it is new.
func (c *claims) storeTombstone(t ledger.Tombstone) bool {
	c.clock.Observe(t.Clock)
	if !c.ledger.Bury(t) {
		return false
	}
	c.ledgerChanged()
	return true
}

// bury stores a tombstone and gossips it if it is new.
func (c *claims) bury(t ledger.Tombstone) {
	if c.storeTombstone(t) {
		c.outbox.broadcast(record.Encode(t))
	}
}

// buryRemoved voids the claims of nodes that left the roster. It does not void
// those of nodes that the roster never had, because the documents of this node
// may be older than those of others. The tombstone has the stamp of the node's own
// entry. By that the node knows that it may reclaim its subnets if it is added again.
func (c *claims) buryRemoved() {
	if len(c.peers.roster.removed) == 0 {
		return
	}
	for _, o := range c.ledger.Claims() {
		if c.peers.roster.removed[o.Node] {
			c.bury(ledger.Tombstone{What: o.Node, Clock: c.ledger.Entry(o.Key).Latest()})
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
func (c *claims) expire(now time.Time) {
	if now.Sub(c.cleaned) < cleanEvery {
		return
	}
	c.cleaned = now
	expires := c.peers.roster.known && len(c.settings.Roster) == 0 && c.peers.joining.exchanged() && c.settings.Retention > 0
	for _, e := range c.ledger.Entries() {
		if e.Node == c.self.Node || c.peers.members.isAlive(e.Node) {
			continue
		}
		if expires && now.Sub(e.Stamp.Time()) > c.settings.Retention+refreshEvery && c.ledger.Tombstone(e.Node) < e.Latest() {
			c.opts.Log.Info("peer removed: it has failed for longer than subnetRetention", "node", e.Node)
			c.bury(ledger.Tombstone{What: e.Node, Clock: e.Latest()})
		}
		if c.isObsolete(e, now) {
			delete(c.peers.members.expected, e.Node)
			c.peers.records.Remove(e.Key())
			c.ledger.Remove(e.Key())
			c.store.ledgerChanged = true
		}
	}
}

// isObsolete reports whether an entry is no longer needed: its node failed long
// ago, is not in the documents, and has no claims that count. With a roster, claims
// of other nodes do not count.
func (c *claims) isObsolete(e ledger.Entry, now time.Time) bool {
	_, inRoster := c.peers.roster.nodes[e.Node]
	return c.peers.roster.known && !inRoster && !c.peers.members.isAlive(e.Node) &&
		now.Sub(e.Latest().Time()) >= forgetAfter && (len(c.peers.roster.nodes) > 0 || !c.ledger.Needed(e))
}

// release voids the claims of a node or of a subnet, and returns once that is on
// disk.
func (c *claims) release(what string) error {
	if p, err := netip.ParsePrefix(what); err == nil {
		what = p.Masked().String()
	}
	found := slices.ContainsFunc(c.ledger.Claims(), func(o ledger.NodeClaim) bool { return o.Node == what || o.Prefix.String() == what })

	// Without a roster, only a release ends the wait for a failed node, also if it has no claim.
	isGone := len(c.settings.Roster) == 0 && c.peers.names()[what] && !c.peers.members.isAlive(what)
	if !found && !isGone {
		return fmt.Errorf("release %s: no node or subnet of this name has a claim", what)
	}
	t := ledger.Tombstone{What: what, Clock: c.clock.Next(c.opts.Now())}
	c.storeTombstone(t)
	if err := c.store.saveLedger(); err != nil {
		return fmt.Errorf("release %s: %w", what, err)
	}
	c.outbox.broadcast(record.Encode(t))
	c.opts.Log.Info("claims released", "what", what)
	return nil
}

// dropAll empties the ledger, because the documents pin all subnets.
func (c *claims) dropAll() {
	if entries, tombstones := c.ledger.Len(); entries+tombstones > 0 {
		*c.ledger = *ledger.New()
		c.ledgerChanged()
	}
}

// formerCIDRs lists the pod ranges of earlier documents that claims still use,
// and those that the policy names as former, without the current ones.
func (c *claims) formerCIDRs(p ledger.Policy) []netip.Prefix {
	var out []netip.Prefix
	for _, cidr := range slices.Concat(c.settings.FormerCIDRs, c.settings.PodCIDRs, p.FormerCIDRs) {
		if slices.Contains(p.PodCIDRs, cidr) || slices.Contains(out, cidr) {
			continue
		}

		used := slices.ContainsFunc(c.ledger.Claims(), func(o ledger.NodeClaim) bool { return cidr.Overlaps(o.Prefix) })
		if used || slices.Contains(p.FormerCIDRs, cidr) {
			out = append(out, cidr)
		}
	}
	return out
}
