package gossip

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/poplin-net/poplin/overlay/internal/lag"
)

// transport is a memberlist.Transport over UDP and TCP, with protection against
// hosts that do not have the gossip key. memberlist reads up to 20 MB of a stream
// before it decrypts anything. So the transport drops what is not sent from the
// address of a node, and limits the streams that it accepts.
type transport struct {
	sockets
	accepts func(netip.Addr) bool
	inbox   *Inbox
	acks    *acks
	packets chan *memberlist.Packet
	conns   chan net.Conn
	streams streams

	readers sync.WaitGroup

	mu       sync.Mutex
	reported time.Time // when a refused address was last put into the inbox
}

// listen returns a transport that listens at an address.
func (n *Network) listen(bind netip.AddrPort) (memberlist.Transport, error) {
	return n.listenWith(net.ListenConfig{}, bind)
}

// listenEarly is like listen for an IPv4 address that the host may get only later.
func (n *Network) listenEarly(bind netip.AddrPort) (memberlist.Transport, error) {
	return n.listenWith(net.ListenConfig{Control: freeBind}, bind)
}

func (n *Network) listenWith(config net.ListenConfig, bind netip.AddrPort) (memberlist.Transport, error) {
	opened, err := openSockets(config, bind)
	if err != nil {
		return nil, err
	}
	return n.newTransport(opened), nil
}

func (n *Network) newTransport(opened sockets) *transport {
	t := &transport{
		sockets: opened, inbox: n.inbox, acks: &n.acks,
		accepts: func(a netip.Addr) bool { return n.local.Load().Accepts(a) },
		packets: make(chan *memberlist.Packet), conns: make(chan net.Conn), streams: streams{open: map[netip.Addr][]*stream{}},
	}
	t.readers.Go(func() { t.receive(t.forwardPacket) })
	t.readers.Go(func() { t.accept(t.forwardStream) })

	return t
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.conns }

// lanStreamTimeout is memberlist's TCPTimeout in the default profile.
const lanStreamTimeout = 3 * time.Second

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	// Probes have other timeouts, and must not wait for a slow peer: memberlist probes one node at a time.
	var extra time.Duration
	if timeout == lanStreamTimeout {
		extra = lag.LongestRoundTrip()
	}

	timeout = max(timeout, minProbeTime) + extra + lag.Allowance()
	due := time.Now().Add(timeout)

	conn, err := t.sockets.DialTimeout(address, timeout)
	if err != nil {
		lag.Observe(time.Since(due)) // an attempt that was refused has ended before
		return nil, err
	}
	return patientConn{conn, extra}, nil
}

// Shutdown implements memberlist.Transport. memberlist reads from the channels
// until Shutdown returns.
func (t *transport) Shutdown() error {
	err := errors.Join(t.tcp.Close(), t.udp.Close())
	t.readers.Wait()

	return err
}

// forwardPacket passes a node's packet to memberlist.
func (t *transport) forwardPacket(p *memberlist.Packet) {
	from := p.From.(*net.UDPAddr).AddrPort()
	if t.admit(from.Addr().Unmap()) {
		t.acks.addPacket(netip.AddrPortFrom(from.Addr().Unmap(), from.Port()))
		t.packets <- p
	}
}

// forwardStream passes a node's stream to memberlist.
func (t *transport) forwardStream(conn net.Conn) {
	from := conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
	if !t.admit(from) {
		conn.Close()
	} else if s := t.streams.add(patientConn{conn, lag.LongestRoundTrip()}, from); s != nil {
		t.conns <- s
	} else {
		t.inbox.Count("too many streams")
		conn.Close()
	}
}

// reportEvery limits how often refused addresses are reported, because anybody
// can send from many addresses.
const reportEvery = time.Second

// admit reports whether an address may send to this node, and counts refusals.
func (t *transport) admit(from netip.Addr) bool {
	if t.accepts(from) {
		return true
	}
	t.inbox.Count("unknown-peer")

	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.reported) >= reportEvery {
		t.reported = time.Now()
		t.inbox.Put(Refused(from))
	}
	return false
}

// Limits for incoming streams. The state of 1,000 nodes takes 300 KB. memberlist
// closes a stream that takes longer than its TCPTimeout.
const (
	maxIncoming           = 128 // open streams
	maxIncomingPerAddress = 8
	maxStreamSize         = 1 << 20 // in bytes
	maxBuffered           = 8 << 20 // in bytes, of all open streams
)

var errStreamTooLarge = errors.New("stream too large")

// streams tracks the open incoming streams.
type streams struct {
	mu       sync.Mutex
	open     map[netip.Addr][]*stream // by sender, the oldest first
	total    int
	buffered int // bytes that memberlist has read from them
}

// add returns the stream with limits, or nil if there are too many. If only its
// sender has too many, the oldest of them is closed: a node needs milliseconds, but
// another program on its host may keep streams open.
func (s *streams) add(conn net.Conn, from netip.Addr) *stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open[from]) == maxIncomingPerAddress {
		s.open[from][0].close()
	}
	if s.total == maxIncoming {
		return nil
	}
	added := &stream{Conn: conn, streams: s, from: from}
	s.open[from] = append(s.open[from], added)
	s.total++
	return added
}

// stream is an incoming stream.
type stream struct {
	net.Conn
	streams *streams
	from    netip.Addr
	read    int // bytes
	closed  bool
}

// Read implements net.Conn.
func (s *stream) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	s.streams.mu.Lock()
	defer s.streams.mu.Unlock()
	if s.closed {
		return 0, net.ErrClosed
	}
	s.read += n
	s.streams.buffered += n
	if s.read > maxStreamSize || s.streams.buffered > maxBuffered {
		return 0, errStreamTooLarge
	}
	return n, err
}

// Close implements net.Conn.
func (s *stream) Close() error {
	s.streams.mu.Lock()
	defer s.streams.mu.Unlock()
	return s.close()
}

// close closes the stream. The caller holds streams.mu.
func (s *stream) close() error {
	if s.closed {
		return nil
	}
	s.closed = true
	all := s.streams
	all.total--
	all.buffered -= s.read
	all.open[s.from] = slices.DeleteFunc(all.open[s.from], func(o *stream) bool { return o == s })
	if len(all.open[s.from]) == 0 {
		delete(all.open, s.from)
	}
	return s.Conn.Close()
}
