package membership

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

// fabric is an in-memory network between transports:
//
//	node-1 ──┐
//	node-2 ──┼── fabric     split(groups): only within a group;
//	node-3 ──┘              noUDP: streams only
type fabric struct {
	mu     sync.Mutex
	nodes  map[netip.AddrPort]*wire
	groups map[netip.Addr]int
	noUDP  bool
	apart  [2]netip.Addr // reach all others, but not each other

	latency time.Duration // in one direction
	loss    float64       // share of the packets that get lost; streams lose nothing

	sent traffic
}

// traffic is what transports have sent. The bytes are those of packets and streams, without headers.
type traffic struct{ packets, streams, bytes float64 }

func (f *fabric) count(more traffic) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sent = traffic{f.sent.packets + more.packets, f.sent.streams + more.streams, f.sent.bytes + more.bytes}
}

// takeTraffic returns what was sent since the last call.
func (f *fabric) takeTraffic() (sent traffic) {
	f.mu.Lock()
	defer f.mu.Unlock()
	sent, f.sent = f.sent, traffic{}
	return sent
}

// countedConn is one end of a stream.
type countedConn struct {
	net.Conn
	fabric *fabric
}

func (c countedConn) Write(b []byte) (int, error) {
	c.fabric.count(traffic{bytes: float64(len(b))})
	return c.Conn.Write(b)
}

func newFabric() *fabric {
	return &fabric{nodes: map[netip.AddrPort]*wire{}, groups: map[netip.Addr]int{}}
}

// split assigns addresses to groups; the others are in group 0. Only addresses of
// the same group are connected.
func (f *fabric) split(groups map[netip.Addr]int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.groups = groups
}

// separate disconnects two addresses from each other, and connects the former pair again.
func (f *fabric) separate(pair [2]netip.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.apart = pair
}

func (f *fabric) transport(bind netip.AddrPort) (memberlist.Transport, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.nodes[bind] != nil {
		return nil, fmt.Errorf("%s: %w", bind, syscall.EADDRINUSE)
	}
	w := &wire{fabric: f, addr: bind, packets: make(chan *memberlist.Packet, 4096), streams: make(chan net.Conn, 64), open: map[net.Conn]bool{}}
	f.nodes[bind] = w
	return w, nil
}

// reach returns the transport at an address, and whether it is connected.
func (f *fabric) reach(from netip.Addr, to string) (w *wire, passes bool) {
	addr, err := netip.ParseAddrPort(to)
	if err != nil {
		return nil, false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	isApart := f.apart == [2]netip.Addr{from, addr.Addr()} || f.apart == [2]netip.Addr{addr.Addr(), from}
	return f.nodes[addr], f.groups[from] == f.groups[addr.Addr()] && !isApart
}

// wire is one node's end of a fabric, a memberlist.Transport.
type wire struct {
	fabric  *fabric
	addr    netip.AddrPort
	packets chan *memberlist.Packet
	streams chan net.Conn

	mu   sync.Mutex
	open map[net.Conn]bool
	shut bool
}

func (w *wire) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return w.addr.Addr().AsSlice(), int(w.addr.Port()), nil
}

func (w *wire) WriteTo(b []byte, to string) (time.Time, error) {
	w.fabric.count(traffic{packets: 1, bytes: float64(len(b))})

	now := time.Now()
	other, passes := w.fabric.reach(w.addr.Addr(), to)
	if other == nil || !passes || w.fabric.noUDP || rand.Float64() < w.fabric.loss {
		return now, nil // lost, as with UDP
	}

	packet := &memberlist.Packet{Buf: bytes.Clone(b), From: net.UDPAddrFromAddrPort(w.addr), Timestamp: now.Add(w.fabric.latency)}
	if w.fabric.latency == 0 {
		other.deliver(packet)
	} else {
		time.AfterFunc(w.fabric.latency, func() { other.deliver(packet) })
	}
	return now, nil
}

func (w *wire) deliver(packet *memberlist.Packet) {
	select {
	case w.packets <- packet:
	default:
	}
}

func (w *wire) PacketCh() <-chan *memberlist.Packet { return w.packets }
func (w *wire) StreamCh() <-chan net.Conn           { return w.streams }

func (w *wire) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	time.Sleep(3 * w.fabric.latency) // the handshake and the first data

	other, passes := w.fabric.reach(w.addr.Addr(), to)
	if !passes {
		time.Sleep(min(timeout, 300*time.Millisecond)) // a shortened timeout
		return nil, fmt.Errorf("dial %s: %w", to, syscall.ETIMEDOUT)
	}
	if other == nil {
		return nil, fmt.Errorf("dial %s: %w", to, syscall.ECONNREFUSED)
	}
	w.fabric.count(traffic{streams: 1})

	near, far := net.Pipe()
	near, far = countedConn{near, w.fabric}, countedConn{far, w.fabric}
	if !w.keep(near) || !other.keep(far) {
		near.Close()
		far.Close()
		return nil, fmt.Errorf("dial %s: %w", to, syscall.ECONNREFUSED)
	}
	select {
	case other.streams <- far:
		return near, nil
	case <-time.After(timeout):
		near.Close()
		return nil, fmt.Errorf("dial %s: %w", to, syscall.ETIMEDOUT)
	}
}

func (w *wire) keep(c net.Conn) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.open[c] = true
	return !w.shut
}

func (w *wire) Shutdown() error {
	w.fabric.mu.Lock()
	if w.fabric.nodes[w.addr] == w {
		delete(w.fabric.nodes, w.addr)
	}
	w.fabric.mu.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.shut = true
	for c := range w.open {
		c.Close()
	}
	return nil
}
