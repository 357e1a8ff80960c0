package hosttest

import (
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"syscall"
	"testing"
)

// FreePort returns a port of a local address that is free for TCP and UDP. It is below
// 32768, because the kernel gives those from there on to other sockets at any time
// (ip_local_port_range). Until the test ends, no other test gets the port, even if
// nothing listens on it.
func FreePort(t testing.TB, address string) netip.AddrPort {
	t.Helper()

	// A child that a parallel test starts would hold copies of the sockets until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()

	for {
		a := netip.AddrPortFrom(netip.MustParseAddr(address), uint16(10000+rand.IntN(20000)))
		if !reserve(t, a) {
			continue
		}

		l, err := net.Listen("tcp", a.String())
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
		if u, err := net.ListenPacket("udp", a.String()); err == nil {
			u.Close()
			return a
		}
	}
}

// reserve reserves a port until the test ends, and reports whether it was available. The
// reservation is an abstract socket, which all processes of the network namespace see.
func reserve(t testing.TB, a netip.AddrPort) bool {
	t.Helper()

	socket, err := net.ListenPacket("unixgram", "@poplin-test-port/"+a.String())
	if errors.Is(err, syscall.EADDRINUSE) {
		return false
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })

	return true
}
