package membership

import (
	"hash/fnv"
	"strconv"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// In a small cluster each node relays each delta, so a lost packet does no harm. In a large one, a node would then receive
// each delta a dozen times. There, answers to probes carry a checksum of all records instead, and a node
// that has another checksum asks for what it lacks.

// The pause between two requests doubles while checksums differ. They do during each burst of changes, and
// for as long as a peer keeps a record that this node refuses.
const (
	minCatchUpPause = 500 * time.Millisecond
	maxCatchUpPause = 8 * time.Second
)

// catchUp is the state of the comparison with the peers.
type catchUp struct {
	checksum uint64    // of this node's records
	changed  time.Time // when routine news last came

	other record.Checksum // the last one of a peer, if it differs
	asked time.Time
	pause time.Duration
}

// updateChecksum sums up the states of all records, in any order.
func (x *exchange) updateChecksum() {
	var sum uint64
	var text []byte
	hash := fnv.New64a()

	for r := range x.peers.records.All() {
		text = strconv.AppendUint(text[:0], r.Version, 10)
		text = strconv.AppendUint(append(text, ' '), r.Generation, 10)
		text = append(text, r.ID...)

		hash.Reset()
		hash.Write(text)
		sum += hash.Sum64()
	}
	x.catchUp.checksum = sum
}

// probeAnswer returns what this node appends to its answers to probes.
func (x *exchange) probeAnswer() []byte {
	switch state := x.self.record.State; {
	case state.Version == 0:
		return nil
	case x.peers.members.isLarge() && !x.settings.NodeKeys:
		return record.Encode(record.Checksum{State: state, Sum: x.catchUp.checksum})
	default:
		return record.Encode(state)
	}
}

// onState has the record of a peer requested, unless this node has it in that state.
func (x *exchange) onState(state ledger.State, now time.Time) {
	if x.peers.members.isAlive(state.Node) && !state.TooFarAhead(now) {
		x.peers.records.Expect(state, now)
	}
}

// onChecksum notes whether the checksum of a peer differs. The network reports each answer to a probe only once.
func (x *exchange) onChecksum(m record.Checksum, now time.Time) {
	x.onState(m.State, now)

	if m.Sum == x.catchUp.checksum {
		x.catchUp.pause = 0
		x.catchUp.other = record.Checksum{}
		x.pace.duplicates++
	} else {
		x.catchUp.other = m
	}
}

// requestLater asks the last peer whose checksum has differed for its later records, if that is due.
func (x *exchange) requestLater(now time.Time) {
	s := &x.catchUp
	if s.other.Sum == s.checksum || !x.peers.members.isAlive(s.other.Node) {
		s.other = record.Checksum{}
		return
	}
	if !x.peers.joining.exchanged() || len(x.requested) > 0 {
		return
	}

	// While routine news comes, the difference is likely to be on its way, or the peer is still collecting it.
	allowance, waited := lag.Allowance(), now.Sub(s.asked)
	isChanging := now.Sub(s.changed) < minCatchUpPause/2+allowance
	if waited < s.pause+allowance || (isChanging && waited < maxCatchUpPause+allowance) {
		return
	}

	x.requestAll(s.other.Node)
	s.other = record.Checksum{}
	s.asked = now
	s.pause = min(max(2*s.pause, minCatchUpPause), maxCatchUpPause)
}

// onLaterRecord is called for a whole record that was news. If that answers requestLater, this node is late already.
func (x *exchange) onLaterRecord(now time.Time) {
	if now.Sub(x.catchUp.asked) < hurryTime && !lag.Overloaded() {
		x.catchUp.pause = 0
		x.pace.hasUrgentNews = true
	}
}

// requestAll asks a peer for all records that this node lacks, or has in an earlier state.
func (x *exchange) requestAll(peer string) {
	request := record.Request{From: x.self.Node}
	for r := range x.peers.records.All() {
		request.Have = append(request.Have, r.State)
	}
	x.outbox.send(peer, request)
}
