package membership

import (
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// self is this node: who it is, what it has to say, and what it has published.
type self struct {
	identity
	boot         string // random number of this start of the daemon
	network      gossip.Status
	announcement Announcement
	claimer      ledger.Claimer // its own claims
	record       record.Record  // as last published
	stale        []time.Time    // when a peer had a later record of this node, see checkGeneration
}

// newSelf returns this node with the identity and the claims of the state directory.
func newSelf(f files) *self {
	s := &self{identity: f.identity, network: gossip.Status{Waiting: "gossip to start"}}
	s.claimer = ledger.Claimer{Node: s.Node, ID: s.ID, Birth: s.Birth}

	if f.claims.ID == s.ID {
		s.claimer.Claims, s.claimer.Replaces = f.claims.Claims, f.claims.Replaces
		s.claimer.Dropped = slices.DeleteFunc(f.dropped, func(p netip.Prefix) bool { return p != p.Masked() })
	}
	return s
}

// resume makes this node publish what it published last, until Announce is called.
func (s *self) resume(last record.Record) {
	s.Generation = max(s.Generation, last.Generation)
	last.Health = withoutSenders(last.Health)

	needsDaemon := last.Backend.Kind == "udp" || last.Backend.Kind == "wireguard"
	s.announcement = Announcement{Info: last.Info, NeedsDaemon: needsDaemon, Pods: last.Pods}
}

// withoutSenders removes the state of the notifier from a saved health. After a crash, that is up to a minute older than
// what the peers remember, and their notifiers would tell the end of an alert again. The notifier soon reports its state.
func withoutSenders(h record.Health) record.Health {
	if h.Alerting != nil {
		h.Alerting = new(*h.Alerting)
		h.Alerting.Senders = nil
	}
	return h
}

func (s *self) key() ledger.Key { return ledger.Key{Node: s.Node, ID: s.ID} }

// publisher builds the record of this node, and publishes its changes.
type publisher struct {
	opts      *Options
	settings  *Settings
	self      *self
	peers     *peerTable
	store     *store
	outbox    *outbox
	namesakes *namesakes
	claims    *claims
	acks      *acks

	digest      string         // of the ledger, for this node's record
	stamps      []ledger.Stamp // of the last records that it published
	remarked    time.Time      // when it last published new remarks; see delayRemarks
	remarksWait bool           // newer ones are not published yet
	stopping    bool
}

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
	// maxStamps is the length of publisher.stamps. A peer that removes this node has one
	// of its last records.
	maxStamps = 256
)

// ownEntry returns this node's claims, without a version.
func (p *publisher) ownEntry() ledger.Entry {
	return ledger.Entry{
		State: ledger.State{Node: p.self.Node, ID: p.self.ID, Generation: p.self.Generation},
		Birth: p.self.claimer.Birth, Boot: p.self.boot,
		Claims: p.self.claimer.Published(), Replaces: p.self.claimer.Replaces,
	}
}

// nextGeneration starts a generation that is later than the given one. If that cannot be
// saved, the next start would use the same number for other records. The time is then the number.
func (p *publisher) nextGeneration(after uint64) {
	p.self.Generation = max(after, p.self.Generation) + 1
	if p.store.err = p.store.saveIdentity(p.self.Birth); p.store.err != nil {
		p.self.Generation = max(p.self.Generation, uint64(max(p.opts.Now().UnixMilli(), 0)))
		p.store.identityChanged, p.store.ledgerChanged = true, true
	}

	p.self.record = record.Record{}
	p.acks.reset()
	// The claims on disk may be newer than the last record there.
	own := p.ownEntry()
	own.Stamp = p.claims.clock.Last()
	p.claims.ledger.Put(own)
	p.claims.digest = p.claims.ledger.Digest()
}

// If peers have a later record of this node staleLimit times within staleWindow,
// another machine uses its ID.
const (
	staleWindow = time.Minute
	staleLimit  = 3
)

// checkGeneration starts a new generation if a peer has a later record of this
// node than the node has published. Then the state directory was restored from
// a backup, or the node has a clone. boot is "" if it is not known.
func (p *publisher) checkGeneration(known ledger.State, boot string, now time.Time) {
	s := p.self
	isOwn := known.Version <= s.record.Version && (boot == s.boot || boot == "")
	if known.Generation < s.Generation || known.Generation == s.Generation && isOwn {
		return
	}
	s.stale = slices.DeleteFunc(s.stale, func(t time.Time) bool { return now.Sub(t) > staleWindow })
	if len(s.stale) < staleLimit {
		s.stale = append(s.stale, now)
		p.nextGeneration(known.Generation)
	}
}

// publish publishes this node's record if it has changed.
func (p *publisher) publish(now time.Time) {
	p.claims.refreshDigest()
	if p.peers.members.isLarge() || now.Sub(p.claims.changed) >= digestDelay+lag.Allowance() {
		p.digest = p.claims.digest
	}
	if p.namesakes.mustNotPublish(now) || !p.peers.roster.known {
		return
	}
	before := p.self.record
	next := record.Record{Head: p.head(), Pods: p.self.announcement.Pods}
	p.delayRemarks(&next.Head, now)

	// In a large cluster the digest waits for another change, or each claim would make each node write to all others.
	compared := next.Head
	if p.peers.members.isLarge() {
		compared.Ledger = before.Ledger
	}

	samePods := slices.EqualFunc(before.Pods, next.Pods, record.Pod.Equal)
	if before.Version > 0 && sameHead(before.Head, compared) && samePods && now.Sub(before.Stamp.Time()) < refreshEvery {
		return
	}

	next.Stamp = p.claims.clock.Next(now)
	p.stamps = append(p.stamps[max(0, len(p.stamps)+1-maxStamps):], next.Stamp)
	delta, next := record.Diff(before, next)
	p.self.record = next
	p.peers.records.Put(next)
	p.claims.storeEntry(next.Entry)
	p.store.recordsChanged = true
	p.outbox.publishDelta(encodeDelta(delta, next), p.peers.members.isLarge() && !isUrgent(before, next))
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

// delayRemarks leaves the remarks for people in a head as they are published, if they changed a short time ago.
// Each change goes to all peers, and in a large cluster they change with each of the peers that they name.
//
// This delays a new reason in Unapplied, but not its start or its end. On an overloaded node it also delays a Health
// that is not urgent, because a long one makes all peers request the record. In a large cluster it then delays Broken, too:
// that news would add to the load on the relays and lines whose load has caused it.
func (p *publisher) delayRemarks(next *record.Head, now time.Time) {
	before, wanted := p.self.record.Head, *next
	isOverloaded := lag.Overloaded()

	pause := remarkPause
	if isOverloaded {
		pause = overloadedRemarkPause
	}

	if now.Sub(p.remarked) < p.peers.members.forEachPeer(pause) {
		if before.Digest == next.Digest && before.Unapplied != "" && next.Unapplied != "" {
			next.Unapplied = before.Unapplied
		}

		firstCritical, sendersChanged := next.Health.Urgency(before.Health)
		if isOverloaded && before.Version > 0 && !firstCritical && !sendersChanged {
			next.Health = before.Health
		}
		if p.peers.members.isCrowded() && before.Version > 0 {
			next.Broken = before.Broken
		}
	}

	differs := func(other record.Head) bool {
		return next.Unapplied != other.Unapplied || next.Health != other.Health ||
			(p.peers.members.isLarge() && !slices.Equal(next.Broken, other.Broken))
	}
	p.remarksWait = differs(wanted)
	if differs(before) {
		p.remarked = now
	}
}

// head returns the head of this node's record, without version and stamp.
func (p *publisher) head() record.Head {
	h := record.Head{
		Entry: p.ownEntry(), Info: p.self.announcement.Info,
		Gossip: p.self.network.Address, Keys: p.self.network.Keys, Ledger: p.digest,
	}
	h.NodeKeys = p.settings.NodeKeys
	if p.stopping && !p.self.announcement.NeedsDaemon {
		h.Stopping = p.claims.clock.Last()
	}
	if own := p.self.announcement.DaemonAddresses; p.stopping && len(own) > 0 {
		h.Unserved = record.ListUnserved(slices.Concat(h.Unserved, own))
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
func (p *publisher) sendToTCPOnly(now time.Time) {
	if lag.Overloaded() {
		if lag.Allowance() >= time.Second {
			p.peers.members.slowed = now
		}
		return // it reads the answers over UDP too late
	}

	isWAN := p.opts.Profile == gossip.ProfileWAN || p.peers.roster.nodes[p.self.Node].Tunnelled
	for _, name := range p.peers.members.findTCPOnly(now, isWAN, p.outbox.sender) {
		p.opts.Log.Warn("peer does not answer over UDP", "node", name, "address", p.peers.members.byName[name].address.String())
		if p.self.record.Version > 0 {
			p.outbox.send(name, record.Records{From: p.self.Node, Records: []record.Record{p.self.record}, Push: true})
		}
	}
}

// stop marks the record of this node as stopping, and sends it to every alive peer.
func (p *publisher) stop(now time.Time) {
	p.stopping = true
	before := p.self.record.Version
	p.publish(now)
	if before != p.self.record.Version {
		// The whole record, since a peer that missed a delta cannot request it.
		alive, _ := p.peers.alive()
		for _, name := range alive {
			p.outbox.send(name, record.Records{From: p.self.Node, Records: []record.Record{p.self.record}, Push: true})
		}
	}
}
