package drains

import (
	"net"
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/schema"
)

func TestClientsAreFound(t *testing.T) {
	server := netip.MustParseAddr("127.66.0.2")
	listener, err := net.Listen("tcp", server.String()+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	check := func(at netip.Addr, want bool) {
		t.Helper()
		if table, err := sockets.Read(schema.TCP); err != nil || hasClient(table, []netip.Addr{at}) != want {
			t.Errorf("a client at %s: want %v; error %v", at, want, err)
		}
	}
	check(server, false)

	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: server.Next().AsSlice()}}
	conn, err := dialer.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	check(server, true)
	check(server.Next(), false)
}
