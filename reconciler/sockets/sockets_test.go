//gate:norace The package has no goroutines.

package sockets

import (
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

func TestListenersAreToldFromConnections(t *testing.T) {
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

	want := []netip.AddrPort{netip.MustParseAddrPort("127.0.0.53:5353"), netip.MustParseAddrPort("[::1]:5353")}
	for _, address := range want {
		udp, err := net.ListenPacket("udp", address.String())
		must(err)
		defer udp.Close()

		tcp, err := net.Listen("tcp", address.String())
		must(err)
		defer tcp.Close()

		for _, network := range []string{"tcp", "udp"} {
			client, err := net.Dial(network, address.String())
			must(err)
			defer client.Close()
		}
	}

	for protocol, state := range map[schema.Protocol]State{schema.TCP: Listen, schema.UDP: unconnected} {
		listeners, err := Listeners(protocol)
		must(err)

		if got := lists.Map(listeners, func(s Socket) netip.AddrPort { return s.Local }); !slices.Equal(got, want) || listeners[0].Inode == 0 {
			t.Errorf("%s: got %+v, want %v", protocol, listeners, want)
		}
		if inProc, err := readIn(protocol, state); err != nil || !slices.Equal(inProc, listeners) {
			t.Errorf("%s: /proc has %+v, and not %+v: %v", protocol, inProc, listeners, err)
		}
	}

	connections, err := Connections()
	must(err)
	for _, address := range want {
		if lists.Count(connections, func(s Socket) bool { return s.Remote == address }) != 1 {
			t.Errorf("no client of %s in %+v", address, connections)
		}
	}
}

func BenchmarkListeners(b *testing.B) {
	for name, read := range map[string]func() ([]Socket, error){
		"inet_diag": func() ([]Socket, error) { return Listeners(schema.TCP) },
		"proc":      func() ([]Socket, error) { return readIn(schema.TCP, Listen) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := read(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
