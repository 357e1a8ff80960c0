package udp_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/udp"
)

// duplicate duplicates a descriptor, as the service manager does.
func duplicate(t *testing.T, v any) int {
	t.Helper()
	fd, _ := udp.Descriptor(v)
	fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	return fd
}

// TestInherited checks that packets that arrive between two tunnels wait for the
// second one, with and without offloads.
func TestInherited(t *testing.T) {
	t.Parallel()
	if !inFreshNamespace(t) {
		return
	}
	for _, noOffloads := range []bool{false, true} {
		for _, ipv6 := range []bool{false, true} {
			t.Run(fmt.Sprintf("plain %t, IPv6 %t", noOffloads, ipv6), func(t *testing.T) {
				sites := newSites(t)
				a, b := sites[0], sites[1]
				a.noOffloads, b.noOffloads = noOffloads, noOffloads
				b.open(a, ipv6)
				testInherited(t, a, b, ipv6)
			})
		}
	}
}

func testInherited(t *testing.T, a, b *site, ipv6 bool) {
	var device udp.Device
	var conn udp.Conn
	var err1, err2 error
	a.do(func() {
		device, err1 = udp.OpenDevice("poplin0", !a.noOffloads)
		conn, err2 = udp.Listen(a.underlay(ipv6), !a.noOffloads)
	})
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	queue, socket := duplicate(t, device), duplicate(t, conn)
	stop := startTunnel(t, device, conn, b.peer(ipv6))
	// A device drops packets for a moment after its first queue was attached.
	a.must("ping -c 1 -i 0.05 -w 20 10.244.2.1")
	stop()

	here, there := listenIn(t, a.host, "10.244.1.1:7000"), listenIn(t, b.host, "10.244.2.1:7000")
	const count = 50
	for range count {
		sendIn(t, here, "10.244.2.1:7000")
		sendIn(t, there, "10.244.1.1:7000")
	}
	a.do(func() {
		device, err1 = udp.InheritDevice("poplin0", queue, !a.noOffloads)
		conn, err2 = udp.InheritConn(a.underlay(ipv6), socket, !a.noOffloads)
	})
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	stop = startTunnel(t, device, conn, b.peer(ipv6))
	receive(t, here, count)
	receive(t, there, count)
	stop()
}

// startTunnel runs a tunnel until the function that it returns is called.
func startTunnel(t *testing.T, device udp.Device, conn udp.Conn, peer udp.Peer) (stop func()) {
	tunnel := udp.New(udp.Options{Device: device, Conn: conn, Log: slog.New(slog.NewTextHandler(t.Output(), nil))})
	tunnel.SetPeers([]udp.Peer{peer})
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	ended := make(chan error, 1)
	go func() { ended <- tunnel.Run(ctx) }()
	return func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

func listenIn(t *testing.T, h *host, address string) *net.UDPConn {
	t.Helper()
	var conn net.PacketConn
	var err error
	h.do(func() { conn, err = net.ListenPacket("udp", address) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn.(*net.UDPConn)
}

func sendIn(t *testing.T, from *net.UDPConn, to string) {
	t.Helper()
	if _, err := from.WriteToUDPAddrPort([]byte("hello"), netip.MustParseAddrPort(to)); err != nil {
		t.Fatal(err)
	}
}

func receive(t *testing.T, at *net.UDPConn, count int) {
	t.Helper()
	_ = at.SetReadDeadline(time.Now().Add(deadline))
	for i := range count {
		if _, err := at.Read(make([]byte, 64)); err != nil {
			t.Fatalf("%d of %d: %v", i, count, err)
		}
	}
}

// TestInheritRefuses checks that unsuitable descriptors are rejected and closed.
func TestInheritRefuses(t *testing.T) {
	if !inFreshNamespace(t) {
		return
	}
	sites := newSites(t)
	a, b := sites[0], sites[1]
	a.must("ip tuntap add tun9 mode tun multi_queue", "ip tuntap add single mode tun")
	local := a.underlay(false)
	open := func(h *host, f func() (any, error)) (fd int) {
		h.do(func() {
			v, err := f()
			if err != nil {
				t.Error(err)
				return
			}
			fd = duplicate(t, v)
			v.(interface{ Close() error }).Close()
		})
		return fd
	}
	device := func(name string) func() (any, error) {
		return func() (any, error) { return udp.OpenDevice(name, true) }
	}
	socket := func(at netip.AddrPort) func() (any, error) {
		return func() (any, error) { return udp.Listen(at, true) }
	}
	pipe := func() int {
		var p [2]int
		if err := unix.Pipe(p[:]); err != nil {
			t.Fatal(err)
		}
		unix.Close(p[1])
		return p[0]
	}
	for name, left := range map[string]int{
		"no queue":          pipe(),
		"a socket":          open(a.host, socket(local)),
		"another device":    open(a.host, device("tun9")),
		"another namespace": open(b.host, device("poplin0")),
	} {
		a.do(func() {
			_, err := udp.InheritDevice("poplin0", left, true)
			refusedAndClosed(t, name, left, err)
		})
	}
	deleted := open(a.host, device("poplin0"))
	a.must("ip link delete poplin0")
	a.makeDevice()
	a.do(func() {
		_, err := udp.InheritDevice("poplin0", deleted, true)
		refusedAndClosed(t, "a deleted device", deleted, err)
	})
	for name, left := range map[string]int{
		"no socket":         pipe(),
		"a queue":           open(a.host, device("poplin0")),
		"another port":      open(a.host, socket(netip.AddrPortFrom(local.Addr(), 9000))),
		"another family":    open(a.host, socket(a.underlay(true))),
		"another namespace": open(b.host, socket(b.underlay(false))),
	} {
		a.do(func() {
			_, err := udp.InheritConn(local, left, true)
			refusedAndClosed(t, name, left, err)
		})
	}
}

func refusedAndClosed(t *testing.T, name string, left int, err error) {
	t.Helper()
	if err == nil {
		t.Errorf("%s: no error", name)
	}
	if _, err := unix.FcntlInt(uintptr(left), unix.F_GETFD, 0); !errors.Is(err, unix.EBADF) {
		t.Errorf("%s: descriptor %d is open", name, left)
	}
}
