package hostfacts

import (
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

func TestSocketsInProc(t *testing.T) {
	if !hosttest.FreshNetwork(t) {
		return
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}))

	for family, address := range map[int]string{unix.AF_INET: "127.0.0.53:5353", unix.AF_INET6: "[::1]:5353"} {
		udp, err := net.ListenPacket("udp", address)
		must(err)
		defer udp.Close()

		tcp, err := net.Listen("tcp", address)
		must(err)
		defer tcp.Close()

		for protocol, state := range map[schema.Protocol]int{schema.TCP: netlink.TCP_LISTEN, schema.UDP: netlink.TCP_CLOSE} {
			client, err := net.Dial(map[schema.Protocol]string{schema.TCP: "tcp", schema.UDP: "udp"}[protocol], address)
			must(err)
			defer client.Close()

			sockets, err := socketsInProc(family, protocol, 1<<state)
			if dumped, err := dumpSockets(family, protocol, 1<<state); err == nil && !slices.Equal(dumped, sockets) {
				t.Errorf("%s: netlink has %v, and /proc %v", protocol, dumped, sockets)
			}

			var got []netip.AddrPort
			for _, s := range sockets {
				got = append(got, s.Local)
			}
			if want := []netip.AddrPort{netip.MustParseAddrPort(address)}; err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: got %v, %v; want %v", protocol, got, err, want)
			}
		}
	}
}
