package membership

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// member is a node that memberlist has found.
type member struct {
	address netip.AddrPort
	meta    record.Metadata
	// formerBoot is the number of the start before that in meta.
	formerBoot string
	alive      bool
	since      time.Time // when alive changed
	// unconfirmed is when gossip restarted, if memberlist has not found the member
	// since. It fails if it is not found in time.
	unconfirmed time.Time
	lastSeen    time.Time
	unreachable bool // its host does not even refuse connections
	tcpOnly     bool // it is alive, but does not answer over UDP, so messages for it take streams
	indirect    bool // it does not answer on streams either
	// ahead is when it last sent a record that was refused because its clock is
	// ahead.
	ahead time.Time
	// sentNonce says that it has made a request as only a node with node keys does. A node without them needs
	// a seal to get the record that says so. That record then resets the field.
	sentNonce bool
	// proposalsTo and proposalsFrom count the proposals that it was sent, and that it has sent.
	proposalsTo, proposalsFrom int
}

// members tracks which nodes are alive.
type members struct {
	timing Timing
	byName map[string]*member

	aliveCount int
	// slowed is when this node was last so overloaded that it probed far less often.
	slowed time.Time

	// failedBefore are the nodes that had failed when this daemon last stopped.
	failedBefore map[string]bool
	// expected is until when memberlist has time to find the nodes that are known only by a new record.
	expected map[string]time.Time

	suspected     uint64  // how often others suspected this node to have failed
	undecryptable senders // whose messages this node could not decrypt
	refused       senders // whose address is not that of a node
}

func newMembers(t Timing, failedBefore []string) members {
	m := members{timing: t, byName: map[string]*member{}, failedBefore: map[string]bool{}, undecryptable: senders{}, refused: senders{}}
	m.expected = map[string]time.Time{}
	for _, name := range failedBefore {
		m.failedBefore[name] = true
	}
	return m
}

func (m *members) isAlive(name string) bool {
	known := m.byName[name]
	return known != nil && known.alive
}

// hasFailed reports whether a node was alive since this daemon started, but is not now.
func (m *members) hasFailed(name string) bool {
	known := m.byName[name]
	return known != nil && !known.alive
}

// isAliveAt reports whether an alive node has an address.
func (m *members) isAliveAt(address netip.AddrPort) bool {
	for _, known := range m.byName {
		if known.alive && known.address == address {
			return true
		}
	}
	return false
}

// isRunning reports whether an alive node has this installation.
func (m *members) isRunning(key ledger.Key) bool {
	return m.isAlive(key.Node) && m.byName[key.Node].meta.ID == key.ID
}

// setState records whether memberlist finds a node alive, and reports whether
// that has changed.
func (m *members) setState(name string, address netip.AddrPort, meta record.Metadata, alive bool, now time.Time) bool {
	known := m.byName[name]
	if known == nil {
		known = &member{}
		m.byName[name] = known
		delete(m.expected, name)
	}
	if known.meta.Boot != meta.Boot {
		known.formerBoot = known.meta.Boot
	}
	known.address, known.meta, known.unconfirmed = address, meta, time.Time{}
	if alive {
		known.lastSeen, known.unreachable = now, false
		delete(m.failedBefore, name)
	}
	if known.alive == alive {
		return false
	}
	known.alive, known.since, known.unreachable = alive, now, false

	if alive {
		m.aliveCount++
	} else {
		m.aliveCount--
	}
	return true
}

// setDialed records the result of dialling an address. A host that refuses the
// connection is reachable.
func (m *members) setDialed(e gossip.Dialed) {
	for _, known := range m.byName {
		if known.address == e.Address {
			known.unreachable = e.Err != nil && !strings.Contains(e.Err.Error(), "connection refused")
		}
	}
}

// refusedTimeout is how long a wrong key, clock or address is reported after the
// last message that was refused. They come every few seconds.
const refusedTimeout = 30 * time.Second

// senders is when each address last sent something that was refused.
type senders map[netip.Addr]time.Time

// add adds a sender, and reports whether it is the only one within the
// refusedTimeout.
func (s senders) add(from netip.Addr, now time.Time) bool {
	maps.DeleteFunc(s, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > refusedTimeout })
	isFirst := len(s) == 0
	if len(s) < record.MaxNodes {
		s[from] = now
	}
	return isFirst
}

// has reports whether an address was refused within the refusedTimeout.
func (s senders) has(from netip.Addr, now time.Time) bool {
	at, found := s[from]
	return found && now.Sub(at) <= refusedTimeout
}

// list returns the addresses that were refused within the refusedTimeout, sorted.
func (s senders) list(now time.Time) []string {
	var out []string
	for from := range s {
		if s.has(from, now) {
			out = append(out, from.String())
		}
	}
	slices.Sort(out)
	return out
}

// unconfirm marks all alive members after gossip has stopped.
func (m *members) unconfirm(now time.Time) {
	for _, known := range m.byName {
		if known.alive && known.unconfirmed.IsZero() {
			known.unconfirmed = now
		}
	}
}

// overdue lists the members that were not found in time after gossip restarted.
func (m *members) overdue(now time.Time) []string {
	var out []string
	for name, known := range m.byName {
		if !known.unconfirmed.IsZero() && now.Sub(known.unconfirmed) >= m.timing.GiveUp {
			out = append(out, name)
		}
	}
	return out
}

// hasDeadline reports whether a member may soon count as failed without further news.
func (m *members) hasDeadline(now time.Time) bool {
	for _, known := range m.byName {
		if !known.unconfirmed.IsZero() || (!known.alive && now.Sub(known.since) < m.timing.StopGrace) {
			return true
		}
	}

	for _, until := range m.expected {
		if now.Before(until) {
			return true
		}
	}
	return false
}

// findTCPOnly updates which members do not answer over UDP, and returns those that
// are new among them.
func (m *members) findTCPOnly(now time.Time, isWAN bool, out sender) []string {
	// Members are probed one after the other.
	limit := m.timing.TCPOnly + time.Duration(len(m.byName)+1)*m.timing.TCPOnly/5
	if isWAN { // its probes are rarer, and a single lost one must not decide
		limit = max(limit, time.Duration(len(m.byName))*m.timing.TCPOnly/2)
	}

	hasProbedAll := m.aliveCount < smallCluster || now.Sub(m.slowed) > limit/2

	var found []string
	for name, known := range m.byName {
		before := known.tcpOnly
		known.tcpOnly = known.alive && now.Sub(known.since) > limit && now.Sub(out.LastAck(name)) >= limit && (before || hasProbedAll)

		// A stream from just before both protocols failed proves nothing.
		connected := out.LastConnection(name)
		hasStreams := connected.Sub(out.LastAck(name)) > limit/2 && now.Sub(connected) < max(limit, m.timing.GiveUp)
		known.indirect = known.tcpOnly && !hasStreams

		if known.tcpOnly && !before {
			found = append(found, name)
		}
	}
	return found
}

// state returns whether a node is alive, by its latest record, whose ID is "" if
// there is none. If starting, the node may not have been dialled since this daemon
// started, so a node that was alive before still counts as alive.
func (m *members) state(name string, r record.Record, starting bool, now time.Time) (state record.Liveness, stopping bool) {
	known := m.byName[name]
	switch {
	case known == nil:
		if r.ID != "" && (starting || now.Before(m.expected[name])) && !m.failedBefore[name] {
			return record.Alive, false
		}
	case known.alive:
		return record.Alive, r.Stopping != 0
	case r.Stopping != 0 && !known.unreachable && now.Sub(known.since) < m.timing.StopGrace && !m.isAliveAt(known.address):
		return record.Alive, true
	}
	return record.Failed, false
}

// joining tracks how far this node has joined its cluster.
type joining struct {
	timing      Timing
	started     time.Time
	exchangedAt time.Time // when it first had all records of a peer; zero: not yet
	hadPeers    bool      // another node was known at some time, maybe in an earlier run
	dialed      map[netip.AddrPort]bool
	done        bool // all nodes and records are known
}

func (j *joining) exchanged() bool { return !j.exchangedAt.IsZero() }

// setExchanged records that this node has all records of a peer, and reports
// whether that is the first one.
func (j *joining) setExchanged(now time.Time) bool {
	first := !j.exchanged()
	if first {
		j.exchangedAt = now
	}
	j.hadPeers = true
	return first
}

// update decides whether the node has joined, which it does once. The peer that
// answers first may not know yet which other nodes are alive, so absent nodes get
// some time to answer. incomplete says that an alive peer has not sent its record yet.
func (j *joining) update(now time.Time, alone, incomplete bool, absent []netip.AddrPort) {
	j.done = alone || now.Sub(j.started) >= j.timing.GiveUp ||
		j.exchanged() && !incomplete && (j.dialedAll(absent) || now.Sub(j.exchangedAt) >= joinWait)
}

// dialedAll reports whether each address was dialled at least once.
func (j *joining) dialedAll(absent []netip.AddrPort) bool {
	return !slices.ContainsFunc(absent, func(a netip.AddrPort) bool { return !j.dialed[a] })
}

// isEarly reports whether this node started so recently that it may not have
// dialled every peer.
func (j *joining) isEarly(now time.Time) bool { return now.Sub(j.started) < 2*j.timing.Rejoin }
