package udp_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/udp"
)

// TestKernelOffloads sends all kinds of traffic between two hosts with offloads,
// two without, and one of each.
func TestKernelOffloads(t *testing.T) {
	t.Parallel()
	if !inFreshNamespace(t) {
		return
	}
	for _, noOffloads := range [][2]bool{{false, false}, {true, true}, {true, false}} {
		for _, ipv6 := range []bool{false, true} {
			t.Run(fmt.Sprintf("plain %t, underlay IPv6 %t", noOffloads, ipv6), func(t *testing.T) {
				t.Parallel()
				sites := newSites(t)
				a, b := sites[0], sites[1]
				a.noOffloads, b.noOffloads = noOffloads[0], noOffloads[1]
				a.open(b, ipv6)
				b.open(a, ipv6)
				exchangeAll(t, a, b)
				for _, s := range sites {
					s.stop()
					if err := s.wait(); err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
}

// exchangeAll exchanges pings, datagrams and streams of both families in both
// directions.
func exchangeAll(t *testing.T, a, b *site) {
	t.Helper()
	for _, s := range []*site{a, b} {
		other := 3 - s.n
		s.must(
			fmt.Sprintf("ping -c 2 -i 0.01 -w 5 10.244.%d.1", other),
			fmt.Sprintf("ping -c 2 -i 0.01 -w 5 -s 3000 10.244.%d.1", other),
			fmt.Sprintf("ping -c 2 -i 0.01 -w 5 -s 3000 fd00:%d::1", other),
		)
	}
	for _, size := range []int{1, 1300, 9000} { // the last one in fragments
		port := 7000 + size // a child of a parallel test may keep the last port bound until its exec
		datagrams(t, a, b, fmt.Sprint("10.244.2.1:", port), size)
		datagrams(t, b, a, fmt.Sprint("[fd00:1::1]:", port), size)
	}
	transfer(t, a, b, "10.244.2.1:7000")
	transfer(t, b, a, "10.244.1.1:7000")
	transfer(t, a, b, "[fd00:2::1]:7000")
	for _, s := range []*site{a, b} {
		if c := s.tunnel.Counters(); c.Peers[0].Dropped != 0 {
			t.Errorf("site %d: %+v", s.n, c)
		}
	}
}

// datagrams sends a batch of datagrams and checks that they arrive unchanged
// and in order. Those of 1300 bytes are sent with UDP_SEGMENT.
func datagrams(t *testing.T, from, to *site, address string, size int) {
	t.Helper()
	count := max(2, min(20, 60_000/size)) // fits into the receiver's buffer, including the kernel's overhead
	var receiver *net.UDPConn
	var sender net.Conn
	var err error
	to.do(func() {
		at, _ := net.ResolveUDPAddr("udp", address)
		receiver, err = net.ListenUDP("udp", at)
	})
	if err != nil {
		t.Fatal(err)
	}
	defer receiver.Close()
	from.do(func() { sender, err = net.Dial("udp", address) })
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close()
	data := make([]byte, count*size)
	_, _ = rand.Read(data)
	if size == 1300 {
		raw, _ := sender.(*net.UDPConn).SyscallConn()
		_ = raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_SEGMENT, size) })
		if err != nil {
			t.Fatal(err)
		}
		_, err = sender.Write(data)
	} else {
		for i := range count {
			if _, err = sender.Write(data[i*size : (i+1)*size]); err != nil {
				break
			}
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	_ = receiver.SetReadDeadline(time.Now().Add(deadline))
	got := make([]byte, size+1)
	for i := range count {
		n, err := receiver.Read(got)
		if err != nil || !bytes.Equal(got[:n], data[i*size:(i+1)*size]) {
			t.Fatalf("datagram %d of %d bytes to %s: %d bytes, %v", i, size, address, n, err)
		}
	}
}

// TestKernelNarrowUnderlay lowers the MTU of the underlay below what the tunnel
// needs. Datagrams that the socket cannot segment must be fragmented.
func TestKernelNarrowUnderlay(t *testing.T) {
	t.Parallel()
	if !inFreshNamespace(t) {
		return
	}
	for _, ipv6 := range []bool{false, true} {
		sites := newSites(t)
		a, b := sites[0], sites[1]
		a.open(b, ipv6)
		b.open(a, ipv6)
		for _, s := range sites {
			s.must("ip link set eth0 mtu 1400")
		}
		exchangeAll(t, a, b)
	}
}

// TestKernelBarePeer exchanges packets with a minimal peer, which only supports
// raw IP packets in UDP.
func TestKernelBarePeer(t *testing.T) {
	if !inFreshNamespace(t) {
		return
	}
	sites := newSites(t)
	a, b := sites[0], sites[1]
	a.open(b, false)
	barePeer(t, b, a.underlay(false).String())
	b.must("ping -c 2 -i 0.01 -w 5 10.244.1.1", "ping -c 2 -i 0.01 -w 5 fd00:1::1")
	a.must("ping -c 2 -i 0.01 -w 5 -s 1300 10.244.2.1")
	transfer(t, a, b, "10.244.2.1:7000")
	transfer(t, b, a, "10.244.1.1:7000")
	transfer(t, b, a, "[fd00:1::1]:7000")
}

// barePeer runs a minimal peer: it copies packets between device and socket.
func barePeer(t *testing.T, s *site, other string) {
	var device *os.File
	var conn *net.UDPConn
	var err error
	s.do(func() {
		fd, e := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		request, _ := unix.NewIfreq("poplin0")
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_MULTI_QUEUE)
		if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request); e != nil || err != nil {
			return
		}
		device = os.NewFile(uintptr(fd), "tun")
		conn, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(s.underlay(false)))
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { device.Close(); conn.Close() })
	to, _ := net.ResolveUDPAddr("udp4", other)
	go func() {
		for packet := make([]byte, 65535); ; {
			n, err := device.Read(packet)
			if err != nil {
				return
			}
			_, _ = conn.WriteToUDP(packet[:n], to)
		}
	}()
	go func() {
		for packet := make([]byte, 65535); ; {
			n, _, err := conn.ReadFromUDP(packet)
			if err != nil {
				return
			}
			_, _ = device.Write(packet[:n])
		}
	}()
}

// lossyConn is a connection that loses, duplicates and delays datagrams.
type lossyConn struct {
	udp.Conn
	n       int
	delayed []udp.Datagram
}

func (r *lossyConn) Write(d udp.Datagram) error {
	for data := range d.Segments() {
		one := udp.Datagram{Data: data, Addr: d.Addr}
		r.n++
		send := []udp.Datagram{one}
		switch {
		case r.n%1009 == 0:
			continue
		case r.n%397 == 0:
			send = append(send, one)
		case r.n%211 == 0:
			one.Data = bytes.Clone(data)
			r.delayed = append(r.delayed, one)
			continue
		case len(r.delayed) > 0 && r.n%7 == 0:
			send = append(send, r.delayed...)
			r.delayed = nil
		}
		for _, d := range send {
			if err := r.Conn.Write(d); err != nil {
				return err
			}
		}
	}
	return nil
}

// TestKernelRoughPath transfers data over a path that loses, duplicates and
// reorders packets.
func TestKernelRoughPath(t *testing.T) {
	t.Parallel()
	if !inFreshNamespace(t) {
		return
	}
	sites := newSites(t)
	a, b := sites[0], sites[1]
	a.wrap = func(c udp.Conn) udp.Conn { return &lossyConn{Conn: c} }
	a.open(b, false)
	b.open(a, false)
	size := int64(64 << 20)
	if os.Getenv("POPLIN_TEST_LONG") == "1" {
		size = 1 << 30
	}
	transferBytes(t, a, b, "10.244.2.1:7000", size)
	transferBytes(t, a, b, "[fd00:2::1]:7000", size/8)
}

// TestKernelFlood sends garbage from an unknown sender as fast as one core can,
// while valid traffic passes.
//
//gate:norace It takes about a minute with the race detector.
func TestKernelFlood(t *testing.T) {
	if !inFreshNamespace(t) {
		return
	}
	sites := newSites(t)
	a, b := sites[0], sites[1]
	a.open(b, false)
	b.open(a, false)
	b.must("ip address add 192.0.2.99/24 dev eth0")
	quiet := transferBytes(t, b, a, "10.244.1.1:7000", 8<<20)
	var flood udp.Conn
	var err error
	b.do(func() { flood, err = udp.Listen(addr("192.0.2.99:0"), true) })
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		garbage := make([]byte, 44*1400)
		_, _ = rand.Read(garbage)
		for ctx.Err() == nil {
			_ = flood.Write(udp.Datagram{Data: garbage, Segment: 1400, Addr: a.local})
		}
		flood.Close()
	}()
	flooded := transferBytes(t, b, a, "10.244.1.1:7001", 8<<20)
	stop()
	<-ended
	drops := a.tunnel.Counters().Drops[udp.UnknownPeer]
	t.Logf("good traffic: %.0f Mbit/s, with a flood %.0f (%.0f %%); %d datagrams of it dropped", quiet, flooded, 100*flooded/quiet, drops)
	if drops == 0 {
		t.Error("the flood did not arrive")
	}
	a.must("ping -c 1 -w 5 10.244.2.1")
}
