package membership

import (
	"errors"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/seal"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// firstHand gets each record from its own node. It replaces exchange while Settings.NodeKeys is set.
//
// A seal proves who made a message, but not when. So each run of a peer's daemon must first answer a
// request with a random number. Its answer replaces all that was known about the peer, which may be
// hearsay from the time without node keys. Later messages of that run are ordered by their versions.
type firstHand struct {
	opts      *Options
	self      *self
	peers     *peerTable
	store     *store
	pace      *pace
	outbox    *outbox
	dropped   *dropCounter
	intake    *intake
	questions *questions

	sources map[string]*source
	// requested is when any peer was last asked, and pause the present time between two requests to one.
	requested time.Time
	pause     time.Duration
}

// source is a peer as the source of its record.
type source struct {
	publicKey string
	since     time.Time // when it got that key, or node keys were switched on
	verified  bool      // it has answered a request since then

	nonce     string // of the request that waits for its answer; "": none does
	requested time.Time
	attempts  int       // requests since its last answer
	wrongSeal time.Time // when a message in its name last had one
}

// configure follows a change of the settings.
func (f *firstHand) configure(before, s Settings) {
	known := f.sources

	// The holder of a key that this node retires could seal in the name of any peer, so all peers must answer again.
	if slices.ContainsFunc(before.PrivateKeys, func(key [32]byte) bool { return !slices.Contains(s.PrivateKeys, key) }) {
		known = nil
	}

	f.sources = map[string]*source{}
	f.requested = time.Time{}
	f.pause = 0
	if !s.NodeKeys {
		return
	}

	for _, n := range s.Roster {
		if n.External || n.Name == f.self.Node {
			continue
		}

		if old := known[n.Name]; old != nil && old.publicKey == n.PublicKey {
			f.sources[n.Name] = old
		} else {
			f.sources[n.Name] = &source{publicKey: n.PublicKey, since: f.opts.Now()}
		}
	}
}

// onMessage handles a message if the node has node keys. It ignores all messages about claims.
func (f *firstHand) onMessage(message any, data []byte, s seal.Seal, now time.Time) {
	if s.Sender == "" {
		f.onHint(message, now)
		return
	}

	from := f.sources[s.Sender]
	if from == nil {
		f.dropped.drop("unauthorized", errors.New("not a member"))
		return
	}
	if !f.outbox.keyring.Verify(data, s) {
		from.wrongSeal = now
		f.dropped.drop("seal", errors.New(s.Sender))
		return
	}

	// The sender may write any name into a message, so only that of the seal counts.
	switch m := message.(type) {
	case record.Delta:
		if m.Jump {
			m.Head = nil // it is not validated, and may name another node
		}
		if m.Node == s.Sender && (m.Head == nil || !f.intake.dropIfAhead(m.Head.Entry, now)) {
			f.onSealedDelta(from, m, now)
		}
	case record.Records:
		i := slices.IndexFunc(m.Records, func(r record.Record) bool { return r.Node == s.Sender })
		if i >= 0 && !f.intake.dropIfAhead(m.Records[i].Entry, now) {
			f.onSealedRecord(from, m.Records[i], m.Nonce, now)
		}
	case record.Request:
		if f.intake.isMember(s.Sender, now) && f.self.record.Version > 0 {
			f.onRequest(s.Sender, m)
		}
	case record.Question:
		if m.From == s.Sender && f.intake.isMember(m.From, now) {
			f.questions.onQuestion(m)
		}
	case record.Answer:
		if m.From == s.Sender && f.intake.isMember(m.From, now) {
			f.questions.onAnswer(m)
		}
	}
}

// onHint handles a message without a seal. At most, it makes this node ask a peer for its record.
func (f *firstHand) onHint(message any, now time.Time) {
	switch m := message.(type) {
	case ledger.State:
		f.expect(m, now)
	case record.Checksum:
		f.expect(m.State, now)
	case record.Summary:
		for _, state := range m.Have {
			if state.Node == m.From {
				f.expect(state, now)
			}
		}
	}
}

// expect has a record requested if its node may have published a state that this node lacks.
func (f *firstHand) expect(state ledger.State, now time.Time) {
	from := f.sources[state.Node]
	switch {
	case from == nil:
	case f.isVerifiedRun(from, state, ""):
		f.peers.records.Expect(state, now)
	default:
		from.challenge()
	}
}

// challenge has the record requested, unless a request waits for its answer.
func (s *source) challenge() {
	if s.nonce == "" {
		s.nonce = randomHex(record.MaxNonce / 2)
	}
}

// isVerifiedRun reports whether a state is from the run of a daemon that has answered a request. boot may be unknown.
func (f *firstHand) isVerifiedRun(from *source, state ledger.State, boot string) bool {
	known, found := f.peers.records.Get(state.Key())
	return from.verified && found && known.Generation == state.Generation && (boot == "" || boot == known.Boot)
}

func (f *firstHand) onSealedDelta(from *source, d record.Delta, now time.Time) {
	boot := ""
	if d.Head != nil {
		boot = d.Head.Boot
	}

	switch {
	case !f.isVerifiedRun(from, d.State, boot):
		from.challenge()
	case !f.peers.records.IsNew(d):
		f.pace.duplicates++
	default:
		if _, changed := f.peers.records.Apply(d, now); changed {
			f.sealedRecordChanged(d.Node, now)
		}
	}
}

func (f *firstHand) onSealedRecord(from *source, r record.Record, nonce string, now time.Time) {
	isFresh := nonce != "" && nonce == from.nonce
	r.Partial = false // a node knows all fields of its own record

	switch known, _ := f.peers.records.Get(r.Key()); {
	case f.isVerifiedRun(from, r.State, r.Boot):
		if r.Before(known.State) {
			r = known // a delta has overtaken the answer
		}
	case isFresh:
		f.peers.records.Remove(r.Key()) // deltas can be pending without a record
		for _, old := range slices.Clone(f.peers.records.OfNode(r.Node)) {
			f.peers.records.Remove(old.Key())
		}
	default:
		from.challenge()
		return
	}

	if isFresh {
		from.verified, from.nonce, from.attempts = true, "", 0
		f.peers.setExchanged(r.Node, now)
	}
	f.peers.records.Put(r)
	f.sealedRecordChanged(r.Node, now)
}

func (f *firstHand) sealedRecordChanged(peer string, now time.Time) {
	f.store.recordsChanged = true
	if m := f.peers.members.byName[peer]; m != nil {
		m.lastSeen = now
	}
}

// isUnverified reports whether a peer has not proved the key of its Node document, or has stopped
// answering since, as after a restart with another key or release.
func (f *firstHand) isUnverified(peer string) bool {
	from := f.sources[peer]
	return from != nil && (!from.verified || from.attempts >= quickAttempts)
}

// dropRemovedRecords forgets the records of nodes without a Node document. expire finds records only through the
// ledger, which claims.dropAll empties.
func (f *firstHand) dropRemovedRecords() {
	for _, r := range f.peers.records.Sorted() {
		if r.Node != f.self.Node && !f.peers.roster.includes(r.Node) {
			f.peers.records.Remove(r.Key())
			f.store.ledgerChanged = true
		}
	}
}
