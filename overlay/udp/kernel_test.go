package udp_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/udp"
)

// deadline is how long a test waits for something that takes milliseconds.
const deadline = 20 * time.Second

// site is a host with a subnet of each family and a tunnel:
//
//	   pods (lo): 10.244.N.1, fd00:N::1            pods: 10.244.M.1, fd00:M::1
//	           │                                           │
//	        poplin0: 10.244.N.0, fd00:N::             poplin0
//	           │ tunnel                                    │ tunnel
//	eth0: 192.0.2.N, 2001:db8::N  ────────veth────────  eth0: 192.0.2.M
type site struct {
	*host
	n          int
	tunnel     *udp.Tunnel
	local      netip.AddrPort
	noOffloads bool
	wrap       func(udp.Conn) udp.Conn // nil: none
	ended      chan error
	stop       context.CancelFunc
}

// newSites returns two hosts that are connected by a veth pair.
func newSites(t *testing.T) [2]*site {
	sites := [2]*site{{host: newHost(t), n: 1}, {host: newHost(t), n: 2}}
	sites[0].must("ip link add eth0 type veth peer name eth0 netns " + netnsName(sites[1].host))
	for _, s := range sites {
		s.must(
			fmt.Sprintf("ip address add 192.0.2.%d/24 dev eth0", s.n),
			fmt.Sprintf("ip address add 2001:db8::%d/64 dev eth0 nodad", s.n),
			"ip link set lo up", "ip link set eth0 up",
			fmt.Sprintf("ip address add 10.244.%d.1/32 dev lo", s.n),
			fmt.Sprintf("ip address add fd00:%d::1/128 dev lo nodad", s.n),
		)
		s.makeDevice()
	}
	return sites
}

// netnsName returns the ID of the thread that keeps the namespace. iproute2
// accepts it as a process ID.
func netnsName(h *host) string { return strings.Split(h.path, "/")[4] }

// makeDevice creates the TUN device with its addresses and routes.
func (s *site) makeDevice() {
	s.t.Helper()
	other := 3 - s.n
	s.must(
		"ip tuntap add poplin0 mode tun multi_queue",
		"ip link set poplin0 up mtu 1452 txqueuelen 4000",
		fmt.Sprintf("ip address add 10.244.%d.0/32 dev poplin0", s.n),
		fmt.Sprintf("ip address add fd00:%d::/128 dev poplin0 nodad", s.n),
		fmt.Sprintf("ip route add 10.244.%d.0/24 dev poplin0", other),
		fmt.Sprintf("ip route add fd00:%d::/64 dev poplin0", other),
	)
}

func (s *site) underlay(ipv6 bool) netip.AddrPort {
	if ipv6 {
		return netip.MustParseAddrPort(fmt.Sprintf("[2001:db8::%d]:8285", s.n))
	}
	return netip.MustParseAddrPort(fmt.Sprintf("192.0.2.%d:8285", s.n))
}

// open starts the site's tunnel to another site.
func (s *site) open(other *site, ipv6 bool) {
	s.t.Helper()
	var device udp.Device
	var conn udp.Conn
	var err error
	s.local = s.underlay(ipv6)
	s.do(func() {
		if device, err = udp.OpenDevice("poplin0", !s.noOffloads); err == nil {
			conn, err = udp.Listen(s.local, !s.noOffloads)
		}
	})
	if err != nil {
		s.t.Fatal(err)
	}
	if s.wrap != nil {
		conn = s.wrap(conn)
	}
	s.tunnel = udp.New(udp.Options{Device: device, Conn: conn, Offloads: !s.noOffloads, Log: slog.New(slog.NewTextHandler(s.t.Output(), nil))})
	s.tunnel.SetPeers([]udp.Peer{other.peer(ipv6)})
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.tunnel.Run(ctx) }()
	s.stop, s.ended = stop, ended
	s.t.Cleanup(stop)
}

func (s *site) peer(ipv6 bool) udp.Peer {
	return udp.Peer{Node: fmt.Sprint("node-", s.n), Endpoint: s.underlay(ipv6), Subnets: []netip.Prefix{
		netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", s.n)), netip.MustParsePrefix(fmt.Sprintf("fd00:%d::/64", s.n)),
	}}
}

// wait waits for the end of the tunnel.
func (s *site) wait() error {
	s.t.Helper()
	select {
	case err := <-s.ended:
		return err
	case <-time.After(deadline):
		s.t.Fatal("the tunnel did not end")
		return nil
	}
}

func TestKernelTraffic(t *testing.T) {
	t.Parallel()
	if !inFreshNamespace(t) {
		return
	}
	for _, ipv6 := range []bool{false, true} {
		t.Run(fmt.Sprintf("underlay IPv6 %t", ipv6), func(t *testing.T) {
			sites := newSites(t)
			a, b := sites[0], sites[1]
			a.open(b, ipv6)
			b.open(a, ipv6)
			for _, s := range sites {
				other := 3 - s.n
				s.must(
					// With -w, ping goes on while the new devices drop packets.
					fmt.Sprintf("ping -c 3 -i 0.01 -w 30 10.244.%d.1", other),
					fmt.Sprintf("ping -c 3 -i 0.01 -W 5 -I 10.244.%d.1 10.244.%d.1", s.n, other),
					fmt.Sprintf("ping -c 3 -i 0.01 -W 5 fd00:%d::1", other),
					// TTL 1 is enough, because the tunnel does not decrement it.
					fmt.Sprintf("ping -c 1 -t 1 -W 5 10.244.%d.1", other),
					// Larger than the device's MTU, so it is sent in two fragments.
					fmt.Sprintf("ping -c 3 -i 0.01 -W 5 -s 2000 10.244.%d.1", other),
				)
			}
			transfer(t, a, b, "10.244.2.1:7000")
			transfer(t, b, a, "[fd00:1::1]:7000")
			for _, s := range sites {
				c := s.tunnel.Counters()
				if p := c.Peers[0]; p.SentPackets == 0 || p.ReceivedPackets == 0 || p.Dropped != 0 {
					t.Errorf("site %d: %+v", s.n, c)
				}
				s.stop()
				if err := s.wait(); err != nil {
					t.Errorf("site %d: %v", s.n, err)
				}
			}
			// The device and its routes remain after the tunnel has ended.
			a.must("ip link show poplin0", "ip route get 10.244.2.1")
		})
	}
}

// transfer sends 8 MiB from one site to an address of the other and compares
// checksums.
func transfer(t *testing.T, from, to *site, address string) {
	t.Helper()
	transferBytes(t, from, to, address, 8<<20)
}

// transferBytes is transfer with a size in bytes. It returns the rate in Mbit/s.
func transferBytes(t *testing.T, from, to *site, address string, size int64) float64 {
	t.Helper()
	var listener net.Listener
	var conn net.Conn
	var err error
	to.do(func() { listener, err = net.Listen("tcp", address) })
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	received := make(chan string, 1)
	go func() {
		sum := crc32.NewIEEE()
		if c, err := listener.Accept(); err == nil {
			_, _ = io.Copy(sum, c)
			c.Close()
		}
		received <- fmt.Sprintf("%x", sum.Sum(nil))
	}()
	from.do(func() { conn, err = net.DialTimeout("tcp", address, deadline) })
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	sum := crc32.NewIEEE()
	start := time.Now()
	if _, err := io.Copy(io.MultiWriter(conn, sum), io.LimitReader(rand.NewChaCha8([32]byte{}), size)); err != nil {
		t.Fatal(err)
	}
	conn.(*net.TCPConn).CloseWrite()
	if want, got := fmt.Sprintf("%x", sum.Sum(nil)), <-received; got != want {
		t.Errorf("to %s: received %s, sent %s", address, got, want)
	}
	rate := float64(size*8) / time.Since(start).Seconds() / 1e6
	t.Logf("to %s: %.0f Mbit/s", address, rate)
	return rate
}

func addr(text string) netip.AddrPort { return netip.MustParseAddrPort(text) }

func TestKernelForged(t *testing.T) {
	if !inFreshNamespace(t) {
		return
	}
	sites := newSites(t)
	a, b := sites[0], sites[1]
	a.open(b, false)
	b.must("ip address add 192.0.2.99/24 dev eth0")
	inner := make([]byte, 20) // from 10.244.9.9, which b does not own, to 10.244.1.1
	copy(inner, []byte{0x45, 0, 0, 20, 8: 64, 9: 17, 12: 10, 244, 9, 9, 10, 244, 1, 1})
	for _, forged := range []struct {
		from string
		data []byte
	}{{"192.0.2.99:0", inner}, {"192.0.2.2:0", inner}, {"192.0.2.2:0", inner[:19]}, {"192.0.2.2:0", []byte("?")}} {
		b.do(func() {
			conn, err := udp.Listen(netip.MustParseAddrPort(forged.from), true)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if err := conn.Write(udp.Datagram{Data: forged.data, Addr: a.local}); err != nil {
				t.Fatal(err)
			}
		})
	}
	want := map[udp.Reason]uint64{udp.UnknownPeer: 1, udp.ForeignSource: 1, udp.Truncated: 1, udp.NotIP: 1}
	for end := time.Now().Add(deadline); ; time.Sleep(time.Millisecond) {
		got := a.tunnel.Counters().Drops
		delete(got, udp.NotUnicast) // the kernel sends some when a link comes up
		if maps.Equal(got, want) {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("drops %v, want %v", got, want)
		}
	}
	b.open(a, false)
	b.must("ping -c 1 -w 5 10.244.1.1")
}

// TestKernelDeviceDeleted pings with a deadline, not with a number of tries. A
// link that just came up may drop packets for up to a second, until the kernel
// gives it a queue (net/core/link_watch.c does that at most once a second).
func TestKernelDeviceDeleted(t *testing.T) {
	if !inFreshNamespace(t) {
		return
	}
	sites := newSites(t)
	a, b := sites[0], sites[1]
	a.open(b, false)
	b.open(a, false)
	a.must("ping -c 1 -w 5 10.244.2.1", "ip link delete poplin0")
	if err := a.wait(); err == nil {
		t.Error("the tunnel ended without an error")
	} else {
		t.Log(err)
	}
	a.makeDevice()
	a.open(b, false) // also shows that the port is free again
	a.must("ping -c 1 -w 5 10.244.2.1")
	b.must("ping -c 1 -w 5 10.244.1.1")
}

func TestOpenDeviceCreatesNone(t *testing.T) {
	if !inFreshNamespace(t) {
		return
	}
	h := newHost(t)
	h.must("ip tuntap add single mode tun", "ip link add bridge type bridge")
	for _, name := range []string{"absent", "single", "bridge", "a-name-that-is-far-too-long"} {
		h.do(func() {
			if d, err := udp.OpenDevice(name, true); err == nil {
				t.Errorf("%s: no error", name)
				d.Close()
			} else if !strings.Contains(err.Error(), name) {
				t.Errorf("%s: the error does not name the device: %v", name, err)
			}
		})
	}
	if _, err := h.run("ip link show absent"); err == nil {
		t.Error("OpenDevice created a device")
	}
}

func TestSocketContract(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		a, err := udp.Listen(netip.MustParseAddrPort(address), true)
		if err != nil {
			t.Fatal(err)
		}
		b, err := udp.Listen(netip.MustParseAddrPort(address), true)
		if err != nil {
			t.Fatal(err)
		}
		exchange(t, a, b)
		read := make(chan error)
		go func() {
			read <- a.Read(&udp.Datagram{Data: make([]byte, 1)})
		}()
		if err := errors.Join(a.Close(), a.Close(), b.Close()); err != nil {
			t.Error(err)
		}
		if err := <-read; !errors.Is(err, net.ErrClosed) {
			t.Errorf("pending read: %v", err)
		}
		if err := a.Write(udp.Datagram{Data: []byte("x"), Addr: b.Local()}); !errors.Is(err, net.ErrClosed) {
			t.Errorf("write after close: %v", err)
		}
	}
}

// TestSocketClosedByMany closes a socket from several goroutines at once. That
// happens if a reader closes its socket because Close made the read fail.
func TestSocketClosedByMany(t *testing.T) {
	for range 50 {
		conn, err := udp.Listen(addr("127.0.0.1:0"), true)
		if err != nil {
			t.Fatal(err)
		}
		var group sync.WaitGroup
		group.Go(func() {
			for {
				if err := conn.Read(&udp.Datagram{Data: make([]byte, 10)}); err != nil {
					conn.Close()
					return
				}
			}
		})
		group.Go(func() { conn.Close() })
		group.Go(func() { conn.Close() })
		group.Wait()
		again, err := udp.Listen(conn.Local(), true)
		if err != nil {
			t.Fatalf("the socket is not closed: %v", err)
		}
		again.Close()
	}
}

// exchange sends two datagrams that must fail, then some from a to b.
func exchange(t *testing.T, a, b udp.Conn) {
	t.Helper()
	wrong := netip.MustParseAddrPort("192.0.2.1:9")
	if a.Local().Addr().Is4() {
		wrong = netip.MustParseAddrPort("[2001:db8::1]:9")
	}
	for _, d := range []udp.Datagram{{Data: []byte("x"), Addr: wrong}, {Data: make([]byte, 65536), Addr: b.Local()}} {
		if err := a.Write(d); err == nil {
			t.Errorf("%d bytes to %s: no error", len(d.Data), d.Addr)
		}
	}
	for i := range 10 {
		want := fmt.Sprint("datagram ", i)
		if err := a.Write(udp.Datagram{Data: []byte(want), Addr: b.Local()}); err != nil {
			t.Fatal(err)
		}
		got := udp.Datagram{Data: make([]byte, 0, 64)}
		if err := b.Read(&got); err != nil || string(got.Data) != want || got.Addr != a.Local() {
			t.Fatalf("%q from %s, %v; want %q from %s", got.Data, got.Addr, err, want, a.Local())
		}
	}
}
