package dns_test

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	wire "github.com/miekg/dns"
	"golang.org/x/net/ipv4"

	"github.com/poplin-net/poplin/reconciler/discovery/dns"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// TestFlood lets a client send queries, or packets that are none, as fast as it can.
// Another client must get answers all the same.
func TestFlood(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	if !hosttest.FreshNetwork(t) {
		return
	}
	must(t, "ip link set lo up", "ip addr add fd00::1/128 dev lo nodad", "ip addr add fd00::2/128 dev lo nodad")
	query := packQuery(t, "web.default.svc.cluster.local.", 0)
	response := slices.Clone(query)
	response[2] |= 0x80
	for _, c := range []struct {
		server, flooder string
		packet          []byte
	}{{"127.0.0.1", "127.0.0.2", response}, {"fd00::1", "fd00::2", query}} {
		at := netip.AddrPortFrom(netip.MustParseAddr(c.server), 53)
		server, _ := startServer(t, zoneOf(web()), dns.Settings{Addresses: []netip.AddrPort{at}, Allowed: []netip.Prefix{netip.MustParsePrefix("fd00::/64")}})
		stop := flood(t, at, c.flooder, c.packet)
		// The server may keep up with one sender, and has no reason to ignore it then.
		var others []func()
		for range 5 {
			others = append(others, flood(t, at, c.flooder, c.packet))
		}
		eventually(t, "a client is ignored", func() bool { return len(server.Stats().Ignored) > 0 })
		for _, stop := range others {
			stop()
		}
		client := wire.Client{Timeout: time.Second}
		query := new(wire.Msg).SetQuestion("web.default.svc.cluster.local.", wire.TypeA)
		answers := 0
		eventually(t, "50 queries in a row are answered", func() bool {
			answers++
			if _, _, err := client.Exchange(query, at.String()); err != nil {
				answers = 0
			}
			return answers == 50
		})
		if got := server.Stats().Ignored; len(got) != 1 || got[0].String() != c.flooder {
			t.Errorf("ignored clients: %v, want %s", got, c.flooder)
		}
		stop()
	}
}

// flood sends a packet from an address again and again until stop is called.
func flood(t *testing.T, to netip.AddrPort, from string, packet []byte) (stop func()) {
	t.Helper()
	conn, err := net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(from)}, net.UDPAddrFromAddrPort(to))
	if err != nil {
		t.Fatal(err)
	}
	batch := make([]ipv4.Message, 64)
	for i := range batch {
		batch[i].Buffers = [][]byte{packet}
	}
	var flooding sync.WaitGroup
	flooding.Go(func() {
		p := ipv4.NewPacketConn(conn) // also works for IPv6
		for err := error(nil); err == nil; {
			_, err = p.WriteBatch(batch, 0)
		}
	})
	return func() {
		conn.Close()
		flooding.Wait()
	}
}
