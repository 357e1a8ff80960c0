package membership

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/internal/seal"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// firstHand is what a node with Settings.NodeKeys knows about the sources of its records.
//
// A seal proves who made a message, but not when. So each run of a peer's daemon must first answer a
// request with a random number. Its answer replaces all that was known about the peer, which may be
// hearsay from the time without node keys. Later messages of that run are ordered by their versions.
type firstHand struct {
	keyring *seal.Keyring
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

// configureKeys follows a change of the settings.
func (c *core) configureKeys(before Settings) {
	s, known := c.settings, c.firstHand.sources
	peers, sources := map[string]string{}, map[string]*source{}

	// The holder of a key that this node retires could seal in the name of any peer, so all peers must answer again.
	if slices.ContainsFunc(before.PrivateKeys, func(key [32]byte) bool { return !slices.Contains(s.PrivateKeys, key) }) {
		known = nil
	}

	for _, n := range s.Roster {
		if n.External || n.Name == c.self.Node {
			continue
		}

		peers[n.Name] = n.PublicKey
		if old := known[n.Name]; s.NodeKeys && old != nil && old.publicKey == n.PublicKey {
			sources[n.Name] = old
		} else if s.NodeKeys {
			sources[n.Name] = &source{publicKey: n.PublicKey, since: c.now()}
		}
	}
	c.firstHand = firstHand{keyring: seal.NewKeyring(c.opts.Cluster, c.self.Node, s.PrivateKeys, peers), sources: sources}

	switch {
	case s.NodeKeys:
		clear(c.joining.requested) // no peer sends all records any more
		c.claims.readySince = time.Time{}
	case before.NodeKeys: // the ledger has stood still
		for _, r := range c.records.Sorted() {
			c.storeEntry(r.Entry)
		}
	}
}

// checksSeals reports whether a peer, as far as is known, ignores messages without a seal.
func (c *core) checksSeals(peer string) bool {
	m := c.members.byName[peer]
	return c.settings.NodeKeys || c.recordOf(peer).NodeKeys || m != nil && m.sentNonce
}

// sealFor returns an encoded message in the form that a peer needs.
func (c *core) sealFor(peer string, message []byte) []byte {
	if c.firstHand.keyring == nil || !c.checksSeals(peer) {
		return message
	}
	return c.firstHand.keyring.Seal(peer, message)
}

// publishSealed sends a delta to each peer, with a seal for that peer.
func (c *core) publishSealed(delta []byte) {
	messages := make(map[string][]byte, len(c.firstHand.sources))
	for name := range c.firstHand.sources {
		messages[name] = c.sealFor(name, delta)
	}
	c.out.PublishEach(messages)
}

// onFirstHand handles a message if the node has node keys. It ignores all messages about claims.
func (c *core) onFirstHand(message any, data []byte, s seal.Seal, now time.Time) {
	if s.Sender == "" {
		c.onHint(message, now)
		return
	}

	from := c.firstHand.sources[s.Sender]
	if from == nil {
		c.drop("unauthorized", errors.New("not a member"))
		return
	}
	if !c.firstHand.keyring.Verify(data, s) {
		from.wrongSeal = now
		c.drop("seal", errors.New(s.Sender))
		return
	}

	// The sender may write any name into a message, so only that of the seal counts.
	switch m := message.(type) {
	case record.Delta:
		if m.Jump {
			m.Head = nil // it is not validated, and may name another node
		}
		if m.Node == s.Sender && (m.Head == nil || !c.dropIfAhead(m.Head.Entry, now)) {
			c.onSealedDelta(from, m, now)
		}
	case record.Records:
		i := slices.IndexFunc(m.Records, func(r record.Record) bool { return r.Node == s.Sender })
		if i >= 0 && !c.dropIfAhead(m.Records[i].Entry, now) {
			c.onSealedRecord(from, m.Records[i], m.Nonce, now)
		}
	case record.Request:
		if c.isMember(s.Sender, now) && c.self.record.Version > 0 {
			c.answerFirstHand(s.Sender, m)
		}
	case record.Question:
		if m.From == s.Sender && c.isMember(m.From, now) {
			c.onQuestion(m)
		}
	case record.Answer:
		if m.From == s.Sender && c.isMember(m.From, now) {
			c.onAnswer(m)
		}
	}
}

// onHint handles a message without a seal. At most, it makes this node ask a peer for its record.
func (c *core) onHint(message any, now time.Time) {
	switch m := message.(type) {
	case ledger.State:
		c.expect(m, now)
	case record.Checksum:
		c.expect(m.State, now)
	case record.Summary:
		for _, state := range m.Have {
			if state.Node == m.From {
				c.expect(state, now)
			}
		}
	}
}

// expect has a record requested if its node may have published a state that this node lacks.
func (c *core) expect(state ledger.State, now time.Time) {
	from := c.firstHand.sources[state.Node]
	switch {
	case from == nil:
	case c.isVerifiedRun(from, state, ""):
		c.records.Expect(state, now)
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
func (c *core) isVerifiedRun(from *source, state ledger.State, boot string) bool {
	known, found := c.records.Get(state.Key())
	return from.verified && found && known.Generation == state.Generation && (boot == "" || boot == known.Boot)
}

func (c *core) onSealedDelta(from *source, d record.Delta, now time.Time) {
	boot := ""
	if d.Head != nil {
		boot = d.Head.Boot
	}

	switch {
	case !c.isVerifiedRun(from, d.State, boot):
		from.challenge()
	case !c.records.IsNew(d):
		c.duplicates++
	default:
		if _, changed := c.records.Apply(d, now); changed {
			c.sealedRecordChanged(d.Node, now)
		}
	}
}

func (c *core) onSealedRecord(from *source, r record.Record, nonce string, now time.Time) {
	isFresh := nonce != "" && nonce == from.nonce
	r.Partial = false // a node knows all fields of its own record

	switch known, _ := c.records.Get(r.Key()); {
	case c.isVerifiedRun(from, r.State, r.Boot):
		if r.Before(known.State) {
			r = known // a delta has overtaken the answer
		}
	case isFresh:
		c.records.Remove(r.Key()) // deltas can be pending without a record
		for _, old := range slices.Clone(c.records.OfNode(r.Node)) {
			c.records.Remove(old.Key())
		}
	default:
		from.challenge()
		return
	}

	if isFresh {
		from.verified, from.nonce, from.attempts = true, "", 0
		c.setExchanged(r.Node, now)
	}
	c.records.Put(r)
	c.sealedRecordChanged(r.Node, now)
}

func (c *core) sealedRecordChanged(peer string, now time.Time) {
	c.store.recordsChanged = true
	if m := c.members.byName[peer]; m != nil {
		m.lastSeen = now
	}
}

// isUnverified reports whether a peer has not proved the key of its Node document, or has stopped
// answering since, as after a restart with another key or release.
func (c *core) isUnverified(peer string) bool {
	from := c.firstHand.sources[peer]
	return from != nil && (!from.verified || from.attempts >= quickAttempts)
}

// addKeyProblems adds the alive peers that have had the time to prove their keys, and have not.
// Only a wrong seal says anything about a key. Silence is usually a fault of the path.
func (c *core) addKeyProblems(p *problems, now time.Time) {
	for name, from := range c.firstHand.sources {
		m := c.members.byName[name]
		limit := c.opts.Timing.GiveUp + 3*(lag.RoundTrip(name)+lag.Allowance()) // the request and the answer each open a stream
		limit += c.firstHand.pause
		if c.roster.nodes[name].Tunnelled {
			limit += (streamEvery - 1) * c.firstHand.pause // until a stream has been tried
		}

		if !c.isUnverified(name) || m == nil || !m.alive || now.Sub(m.since) < limit || now.Sub(from.since) < limit {
			continue
		}
		if from.attempts < 2 && lag.Overloaded() && from.wrongSeal.IsZero() {
			continue // its turn has not come, or its answer may be on the way
		}

		what := fmt.Sprintf("changes of %s are ignored: it is alive, but requests to it or its answers are lost", name)
		remedy := fmt.Sprintf("run `poplin status` on %s; check that large packets arrive, and %s", name, c.gossipRule("TCP", name))
		if !c.roster.nodes[name].Tunnelled { // a tunnel that works proves that
			remedy += "; it also needs the Node documents that this node has"
		}

		if now.Sub(from.wrongSeal) <= refusedTimeout {
			what = fmt.Sprintf("changes of %s are ignored: it or this node has another key than the Node documents say", name)
			remedy = "run `poplin status` on both hosts; it names the key to commit"
		}
		p.add("peer-unverified", "peer "+name, what, remedy)
	}
}

// dropRemovedRecords forgets the records of nodes without a Node document. expire finds records only through the
// ledger, which dropClaims empties.
func (c *core) dropRemovedRecords() {
	for _, r := range c.records.Sorted() {
		if r.Node != c.self.Node && !c.roster.includes(r.Node) {
			c.records.Remove(r.Key())
			c.store.ledgerChanged = true
		}
	}
}

// dropClaims forgets the claims of all nodes, because the documents pin all subnets.
func (c *core) dropClaims() {
	if entries, tombstones := c.claims.ledger.Len(); entries+tombstones > 0 {
		c.claims.ledger = ledger.New()
		c.ledgerChanged()
	}

	if next := c.claims.claimer; len(next.Claims) > 0 {
		for _, own := range next.Claims {
			c.opts.Log.Info("claim dropped", "subnet", own.Prefix.String(), "was", string(own.Stage))
		}

		next.Claims = nil
		c.store.err = c.saveClaims(next) // if that fails, the next start drops them again
		c.claims.claimer = next
	}
}
