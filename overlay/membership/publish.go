package membership

import (
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// self is this node: who it is and what it publishes.
type self struct {
	identity
	boot         string // random number of this start of the daemon
	announcement Announcement
	record       record.Record  // as last published
	stamps       []ledger.Stamp // of the last records that it published
	remarked     time.Time      // when it last published new remarks; see holdBackRemarks
	remarksWait  bool           // newer ones are not published yet
	stopping     bool
	stale        []time.Time // when a peer had a later record of this node, see checkGeneration
}

func (s *self) key() ledger.Key { return ledger.Key{Node: s.Node, ID: s.ID} }

const (
	// refreshEvery is how often a node renews the stamp in its record. Other nodes
	// measure the retention of its claims from this stamp.
	refreshEvery = time.Hour
	// digestDelay is how long the digest of the ledger must not change before it is
	// published.
	digestDelay = 500 * time.Millisecond
	// remarkPause and overloadedRemarkPause are the time between two changes of the remarks in a record, for each peer.
	remarkPause           = 100 * time.Millisecond
	overloadedRemarkPause = 500 * time.Millisecond
	// maxStamps is the length of self.stamps. A peer that removes this node has one
	// of its last records.
	maxStamps = 256
)

// ownEntry returns this node's claims, without a version.
func (c *core) ownEntry() ledger.Entry {
	return ledger.Entry{
		State: ledger.State{Node: c.self.Node, ID: c.self.ID, Generation: c.self.Generation}, Birth: c.claims.claimer.Birth, Boot: c.self.boot,
		Claims: c.claims.claimer.Published(), Replaces: c.claims.claimer.Replaces,
	}
}

// nextGeneration starts a generation that is later than the given one. If that cannot be
// saved, the next start would use the same number for other records. The time is then the number.
func (c *core) nextGeneration(after uint64) {
	c.self.Generation = max(after, c.self.Generation) + 1
	if c.store.err = c.saveIdentity(c.self.Birth); c.store.err != nil {
		c.self.Generation = max(c.self.Generation, uint64(max(c.now().UnixMilli(), 0)))
		c.store.identityChanged, c.store.ledgerChanged = true, true
	}

	c.self.record = record.Record{}
	clear(c.claims.acked)
	clear(c.claims.asked)
	clear(c.claims.digests)
	c.claims.proposal = 1
	// The claims on disk may be newer than the last record there.
	own := c.ownEntry()
	own.Stamp = c.claims.clock.Last()
	c.claims.ledger.Put(own)
	c.claims.digest = c.claims.ledger.Digest()
}

// publish publishes this node's record if it has changed.
func (c *core) publish(now time.Time) {
	c.refreshDigest()
	if c.isLarge() || now.Sub(c.claims.changed) >= digestDelay+lag.Allowance() {
		c.claims.published = c.claims.digest
	}
	if c.mustNotPublish(now) || !c.roster.known {
		return
	}
	before := c.self.record
	next := record.Record{Head: c.head(), Pods: c.self.announcement.Pods}
	c.holdBackRemarks(&next.Head, now)

	// In a large cluster the digest waits for another change, or each claim would make each node write to all others.
	compared := next.Head
	if c.isLarge() {
		compared.Ledger = before.Ledger
	}

	samePods := slices.EqualFunc(before.Pods, next.Pods, record.Pod.Equal)
	if before.Version > 0 && sameHead(before.Head, compared) && samePods && now.Sub(before.Stamp.Time()) < refreshEvery {
		return
	}

	next.Stamp = c.claims.clock.Next(now)
	c.self.stamps = append(c.self.stamps[max(0, len(c.self.stamps)+1-maxStamps):], next.Stamp)
	delta, next := record.Diff(before, next)
	c.self.record = next
	c.records.Put(next)
	c.storeEntry(next.Entry)
	c.store.recordsChanged = true
	message := encodeDelta(delta, next)

	switch {
	case c.settings.NodeKeys:
		c.publishSealed(message)
	case c.isLarge() && !isUrgent(before, next):
		c.out.PublishOnce(message) // a peer that misses it catches up
	default:
		c.out.Publish(message) // Diff keeps it within MaxGossip
	}

	for name, m := range c.members.byName {
		if m.tcpOnly || m.alive && !c.settings.NodeKeys && c.checksSeals(name) {
			c.out.Send(name, m.address, c.sealFor(name, message))
		}
	}
}

// encodeDelta encodes the delta that has led to a record. A node that starts has no pods yet, so its peers
// need not request the deltas from before they found it.
func encodeDelta(d record.Delta, r record.Record) []byte {
	d.Whole = len(r.Pods) == 0 && !d.Jump && !d.SameHealth && !d.NewHealth
	if message := record.Encode(d); len(message) <= record.MaxGossip {
		return message
	}

	d.Whole = false
	return record.Encode(d)
}

// holdBackRemarks leaves the remarks for people in a head as they are published, if they changed a short time ago.
// Each change goes to all peers, and in a large cluster they change with each of the peers that they name.
//
// This delays a new reason in Unapplied, but not its start or its end. On an overloaded node it also delays a Health
// that is not urgent, because a long one makes all peers request the record. In a large cluster it then delays Broken, too:
// that news would add to the load on the relays and lines whose load has caused it.
func (c *core) holdBackRemarks(next *record.Head, now time.Time) {
	before, wanted := c.self.record.Head, *next
	isOverloaded := lag.Overloaded()

	pause := remarkPause
	if isOverloaded {
		pause = overloadedRemarkPause
	}

	if now.Sub(c.self.remarked) < c.forEachPeer(pause) {
		if before.Digest == next.Digest && before.Unapplied != "" && next.Unapplied != "" {
			next.Unapplied = before.Unapplied
		}

		firstCritical, sendersChanged := next.Health.Urgency(before.Health)
		if isOverloaded && before.Version > 0 && !firstCritical && !sendersChanged {
			next.Health = before.Health
		}
		if c.isCrowded() && before.Version > 0 {
			next.Broken = before.Broken
		}
	}

	differs := func(other record.Head) bool {
		return next.Unapplied != other.Unapplied || next.Health != other.Health || (c.isLarge() && !slices.Equal(next.Broken, other.Broken))
	}
	c.self.remarksWait = differs(wanted)
	if differs(before) {
		c.self.remarked = now
	}
}

// head returns the head of this node's record, without version and stamp.
func (c *core) head() record.Head {
	h := record.Head{
		Entry: c.ownEntry(), Info: c.self.announcement.Info,
		Gossip: c.network.Address, Keys: c.network.Keys, Ledger: c.claims.published,
	}
	h.NodeKeys = c.settings.NodeKeys
	if c.self.stopping && !c.self.announcement.NeedsDaemon {
		h.Stopping = c.claims.clock.Last()
	}
	return h
}

// sameHead compares heads except for version and stamp.
func sameHead(a, b record.Head) bool {
	a.Version, b.Version = 0, 0
	a.Stamp, b.Stamp = 0, 0
	return reflect.DeepEqual(a, b)
}

// sendToTCPOnly sends this node's record to members that were found not to answer over
// UDP. From then on publish sends them every change.
func (c *core) sendToTCPOnly(now time.Time) {
	if lag.Overloaded() {
		if lag.Allowance() >= time.Second {
			c.members.slowed = now
		}
		return // it reads the answers over UDP too late
	}

	isWAN := c.opts.Profile == gossip.ProfileWAN || c.roster.nodes[c.self.Node].Tunnelled
	for _, name := range c.members.findTCPOnly(now, isWAN, c.out) {
		c.opts.Log.Warn("peer does not answer over UDP", "node", name, "address", c.members.byName[name].address.String())
		if c.self.record.Version > 0 {
			c.send(name, record.Records{From: c.self.Node, Records: []record.Record{c.self.record}, Push: true})
		}
	}
}

// stop marks the record of this node as stopping, sends it to every alive peer,
// and writes everything to disk.
func (c *core) stop() {
	now := c.now()
	c.self.stopping = true
	before := c.self.record.Version
	c.publish(now)
	if before != c.self.record.Version {
		// The whole record, since a peer that missed a delta cannot request it.
		alive, _ := c.members.alive(c.roster)
		for _, name := range alive {
			c.send(name, record.Records{From: c.self.Node, Records: []record.Record{c.self.record}, Push: true})
		}
	}
	if c.store.err = c.saveLedger(); c.store.err != nil {
		c.opts.Log.Error("cannot write the gossip state", "error", c.store.err)
	}
}

// broadcast gossips a message to all nodes.
func (c *core) broadcast(message []byte) {
	if c.settings.NodeKeys {
		return // no peer believes what another passes on
	}
	if len(message) > record.MaxGossip {
		c.count("unsent: too big to gossip")
		return
	}
	c.out.Broadcast(message)
}

// send sends messages to a member, one after the other, over streams.
func (c *core) send(name string, messages ...any) {
	encoded := make([][]byte, len(messages))
	for i, message := range messages {
		encoded[i] = c.sealFor(name, record.Encode(message))
	}
	c.out.Send(name, c.members.byName[name].address, encoded...)
}
