package gossip

import (
	"cmp"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/poplin-net/poplin/overlay/internal/lag"
)

// acks remembers when each node last answered a probe over UDP, and with which payload.
//
// memberlist reports only answers within its ProbeTimeout. It accepts later ones, but says nothing about
// them. So an overdue probe counts as answered if memberlist has not needed TCP for it, and packets have
// arrived from the node itself: an answer that another node relays proves nothing about the direct path.
type acks struct {
	mu    sync.Mutex
	last  map[string]*ack
	names map[netip.AddrPort]string // of the alive members
}

type ack struct {
	at      time.Time
	payload string
	took    time.Duration // 0: not known

	heard   time.Time // when the last packet arrived
	overdue bool      // the last probe was not answered in time, but neither over TCP

	connected time.Time // when it last answered on a stream
}

// of returns the entry of a node. The caller holds the lock.
func (a *acks) of(name string) *ack {
	if a.last == nil {
		a.last, a.names = map[string]*ack{}, map[netip.AddrPort]string{}
	}
	if a.last[name] == nil {
		a.last[name] = &ack{}
	}
	return a.last[name]
}

// setMember records whether a node is alive at an address.
func (a *acks) setMember(name string, address netip.AddrPort, alive bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.of(name).overdue = false
	if alive {
		a.names[address] = name
	} else if a.names[address] == name { // its host may have joined under a new name
		delete(a.names, address)
	}
}

// add records an answer in time. It reports whether the payload differs from that of the previous one.
func (a *acks) add(name string, payload []byte) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	last := a.of(name)
	isNew := last.payload != string(payload)
	last.at, last.payload, last.overdue = time.Now(), string(payload), false
	return isNew
}

// setRoundTrip records how long an answer took.
func (a *acks) setRoundTrip(name string, took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.of(name).took = took
}

// roundTrip returns how long the last timely answer of a node took, or otherwise.
func (a *acks) roundTrip(name string, otherwise time.Duration) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()

	return cmp.Or(a.of(name).took, otherwise)
}

// addPacket records that a packet has arrived.
func (a *acks) addPacket(from netip.AddrPort) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if name, found := a.names[from]; found {
		a.of(name).heard = time.Now()
	}
}

// addOverdue records that a probe is overdue. Only now is the outcome of the previous one certain.
func (a *acks) addOverdue(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()

	last := a.of(name)
	if last.overdue && last.heard.After(last.at) {
		last.at = last.heard
	}
	last.overdue = true
}

// addTCPOnly records that the overdue probe was answered over TCP only. An overloaded node cannot tell.
func (a *acks) addTCPOnly(name string) {
	if lag.Overloaded() {
		return
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	a.of(name).overdue = false
}

// slowTrip is the round trip from which answers may miss the timeout of a probe.
const slowTrip = 200 * time.Millisecond

// heardOnSlowLine reports whether a node is too far away to answer in time, but has lately sent a packet from an address.
func (a *acks) heardOnSlowLine(name string, from netip.AddrPort, within time.Duration) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	trip := lag.RoundTrip(name)
	return trip >= slowTrip && a.names[from] == name && time.Since(a.of(name).heard) < within+trip
}

func (a *acks) when(name string) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()

	if last := a.last[name]; last != nil {
		return last.at
	}
	return time.Time{}
}

// addConnection records that a node has answered on a stream.
func (a *acks) addConnection(at netip.AddrPort) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if name, found := a.names[at]; found {
		a.of(name).connected = time.Now()
	}
}

func (a *acks) whenConnected(name string) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()

	return a.of(name).connected
}

// watchedTransport records which nodes answer on streams. memberlist opens one for each overdue probe,
// but does not tell the result if another node has relayed an answer. In a crowded cluster, it gives streams more time.
type watchedTransport struct {
	memberlist.Transport
	n *Network
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t watchedTransport) WriteToAddress(packet []byte, to memberlist.Address) (time.Time, error) {
	if aware, ok := t.Transport.(memberlist.NodeAwareTransport); ok {
		return aware.WriteToAddress(packet, to)
	}
	return t.WriteTo(packet, to.Addr)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport. memberlist opens all streams with it.
func (t watchedTransport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	start := time.Now()

	conn, err := t.dial(to, timeout)
	if os.IsTimeout(err) && timeout < crowdedDial && lag.Overloaded() && t.n.isCrowded() {
		conn, err = t.dial(to, crowdedDial)
	}
	if err != nil {
		return nil, err
	}

	at, _ := netip.ParseAddrPort(to.Addr) // no member has the zero value
	return &watchedConn{Conn: conn, n: t.n, at: at, due: time.Now().Add(2*time.Since(start) + slowTrip)}, nil
}

func (t watchedTransport) dial(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if aware, ok := t.Transport.(memberlist.NodeAwareTransport); ok {
		return aware.DialAddressTimeout(to, timeout)
	}
	return t.DialTimeout(to.Addr, timeout)
}

// watchedConn is a stream to a node. Only data count as an answer: a node that refuses this one accepts the stream, and closes it.
type watchedConn struct {
	net.Conn
	n   *Network
	at  netip.AddrPort
	due time.Time // of the first answer; zero after it
}

// SetDeadline implements net.Conn. A crowded cluster waits longer: the host is up, and its daemon exists.
func (c *watchedConn) SetDeadline(t time.Time) error {
	if !t.IsZero() && c.n.isCrowded() {
		t = t.Add(acceptedFor)
	}
	return c.Conn.SetDeadline(t)
}

// Read implements net.Conn.
func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n == 0 {
		return n, err
	}

	c.n.acks.addConnection(c.at)
	if !c.due.IsZero() && time.Now().After(c.due) {
		c.n.crowding.addLateAnswer(c.at)
	}
	c.due = time.Time{}
	return n, err
}
