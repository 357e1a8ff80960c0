package membership

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// exchange keeps the records of this node and of its peers equal. It applies deltas, answers requests, and requests
// what is missing; see request.go and catch_up.go. Any peer may pass on any record, so firstHand replaces it with Settings.NodeKeys.
type exchange struct {
	settings  *Settings
	self      *self
	peers     *peerTable
	store     *store
	pace      *pace
	outbox    *outbox
	dropped   *dropCounter
	claims    *claims
	publisher *publisher
	intake    *intake
	claimant  *claimant

	requested map[string]time.Time // when peers were asked for records that this node lacks
	postponed *record.Summary      // the latest that an overloaded node got while a request was open
	completed time.Time            // when incomplete records were last requested
	catchUp   catchUp
}

func (x *exchange) onDelta(d record.Delta, raw []byte, now time.Time) {
	if d.TooFarAhead(now) {
		x.dropped.drop("clock", errors.New(d.Node))
		return
	}
	if d.Key() == x.self.key() {
		boot := x.self.boot
		if d.Head != nil {
			boot = d.Head.Boot
		}
		x.publisher.checkGeneration(d.State, boot, now)
		return
	}
	if !x.peers.records.IsNew(d) {
		x.pace.duplicates++
		return
	}
	if d.Head != nil {
		if !x.intake.accepts(d.Head.Entry, now) {
			return
		}
		x.claims.storeEntry(d.Head.Entry)
	}
	if m := x.peers.members.byName[d.Node]; m != nil {
		m.lastSeen = now
	}

	if !x.peers.members.isLarge() { // its node may not reach all others
		x.outbox.broadcast(raw)
	}

	before, _ := x.peers.records.Get(d.Key())
	isUrgent := d.Jump || len(d.Set)+len(d.Removed) > 0 || !sameService(before.Head, *d.Head)
	if isUrgent {
		x.pace.hasUrgentNews = true
	} else {
		x.catchUp.changed = now
	}

	if r, changed := x.peers.records.Apply(d, now); changed {
		x.recordChanged(r)
	} else if isUrgent {
		x.pace.hurries = now.Add(hurryTime)
	}
}

// recordChanged must be called after a record of another node was stored.
func (x *exchange) recordChanged(r record.Record) {
	x.peers.joining.hadPeers = true
	x.store.recordsChanged = true
	x.claims.storeEntry(r.Entry)
	x.peers.expectMember(r)

	if m := x.peers.members.byName[r.Node]; m != nil && r.NodeKeys {
		m.sentNonce = false
	}

	if x.peers.members.isRunning(r.Key()) {
		x.claimant.onDigest(r.Node, r.Ledger)
	}
}

// maxRecords is the size of the records in one message, in bytes.
const maxRecords = 256 << 10

// onRequest sends the requested records, in several messages if they are large.
func (x *exchange) onRequest(r record.Request) {
	if r.Nonce != "" && !x.peers.recordOf(r.From).NodeKeys {
		x.peers.members.byName[r.From].sentNonce = true
	}

	message := record.Records{From: x.self.Node, Nonce: r.Nonce}
	var messages []any
	size := 0
	for _, known := range x.requestedRecords(r) {
		if r.Nonce != "" && (known.Key() != x.self.key() || x.self.record.Version == 0) {
			continue // a peer with node keys wants only what this run has published
		}
		n := known.EstimatedSize()
		if size > 0 && size+n > maxRecords {
			message.More = true
			messages = append(messages, message)
			message, size = record.Records{From: x.self.Node, Nonce: r.Nonce}, 0
		}
		message.Records = append(message.Records, known)
		size += n
	}
	if len(r.Nodes) == 0 {
		message.Tombstones = x.claims.ledger.Tombstones()
	}
	x.outbox.send(r.From, append(messages, message)...)
}

// requestedRecords returns the records that a request names, sorted by node.
func (x *exchange) requestedRecords(r record.Request) []record.Record {
	var out []record.Record
	if len(r.Nodes) == 0 {
		have := make(map[ledger.Key]ledger.State, len(r.Have))
		for _, state := range r.Have {
			have[state.Key()] = state
		}

		for known := range x.peers.records.All() {
			if state, found := have[known.Key()]; !found || state.Before(known.State) {
				out = append(out, known)
			}
		}
		slices.SortFunc(out, func(a, b record.Record) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID)) })
		return out
	}

	for _, name := range slices.Compact(slices.Sorted(slices.Values(r.Nodes))) {
		out = append(out, x.peers.records.OfNode(name)...)
	}
	return out
}

func (x *exchange) onRecords(m record.Records, now time.Time) {
	for _, r := range m.Records {
		r.Partial = r.Partial && r.Node != m.From // a node knows all fields of its own record
		known, _ := x.peers.records.Get(r.Key())
		completes := known.Partial && !r.Partial && known.State == r.State

		if x.intake.accepts(r.Entry, now) && (x.peers.records.Lacks(r.State) || completes) {
			x.recordChanged(x.peers.records.Put(r))
			x.pace.hasUrgentNews = x.pace.hasUrgentNews || isUrgent(known, r)
			x.onLaterRecord(now)
		}
	}
	x.intake.onTombstones(m.Tombstones, now)
	if _, requested := x.requested[m.From]; requested && !m.Push {
		x.requested[m.From] = now // do not repeat the request while records arrive
		if !m.More {
			delete(x.requested, m.From)
			x.peers.setExchanged(m.From, now)
		}
	}
}
