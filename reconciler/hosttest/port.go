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
// (ip_local_port_range).
func FreePort(t testing.TB, address string) netip.AddrPort {
	t.Helper()

	// A child that a parallel test starts would hold copies of the sockets until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()

	for {
		a := netip.AddrPortFrom(netip.MustParseAddr(address), uint16(10000+rand.IntN(20000)))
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
