package dns_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	wire "github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/discovery/dns"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// noReply is the answer function of an upstream that does not reply.
func noReply(string, *wire.Msg) *wire.Msg { return nil }

func settingsWith(list ...*upstream) dns.Settings {
	var s dns.Settings
	for _, u := range list {
		s.Upstreams = append(s.Upstreams, u.address)
	}
	return s
}

func TestForwardAndCache(t *testing.T) {
	up := newUpstream(t, address(60))
	server, at := startServer(t, zoneOf(), settingsWith(up))
	for i, network := range []string{"udp", "tcp", "udp"} {
		r := ask(t, network, at, "WWW.Example.com.", wire.TypeA)
		if len(r.Answer) != 1 || r.Authoritative || r.Question[0].Name != "WWW.Example.com." || !strings.EqualFold(r.Answer[0].Header().Name, "www.example.com.") {
			t.Errorf("%d: %v", i, r)
		}
		if ttl := r.Answer[0].Header().Ttl; ttl > 60 || ttl < 30 {
			t.Errorf("TTL %d", ttl)
		}
	}
	if n := up.queries.Load(); n != 1 {
		t.Errorf("asked %d times", n)
	}
	s := server.Stats()
	if s.Forwarded != 1 || s.Cached != 2 || s.Cache.Entries != 1 || s.Upstreams[0].State != "up" {
		t.Errorf("%+v", s)
	}
}

// TestAverageLatency checks that the first answer of an upstream sets the average.
func TestAverageLatency(t *testing.T) {
	for _, c := range [][3]time.Duration{{0, 8, 8}, {8, 16, 9}, {16, 8, 15}} {
		if got := dns.AverageLatency(c[0], c[1]); got != c[2] {
			t.Errorf("%d, then %d: %d, want %d", c[0], c[1], got, c[2])
		}
	}
}

// TestZeroTTL checks that answers with TTL 0 are forwarded, but not cached.
func TestZeroTTL(t *testing.T) {
	up := newUpstream(t, address(0))
	server, at := startServer(t, zoneOf(), settingsWith(up))
	for range 2 {
		if r := ask(t, "udp", at, "example.com.", wire.TypeA); len(r.Answer) != 1 || r.Answer[0].Header().Ttl != 0 {
			t.Errorf("%v", r)
		}
	}
	if s := server.Stats(); up.queries.Load() != 2 || s.Cache.Entries != 0 {
		t.Errorf("asked %d times: %+v", up.queries.Load(), s)
	}
}

func TestNegativeCaching(t *testing.T) {
	emptyReply := func(soa string) func(string, *wire.Msg) *wire.Msg {
		return func(_ string, m *wire.Msg) *wire.Msg {
			r := new(wire.Msg)
			r.SetRcode(m, wire.RcodeNameError)
			if soa != "" {
				rr, err := wire.NewRR(soa)
				if err != nil {
					panic(err)
				}
				r.Ns = append(r.Ns, rr)
			}
			return r
		}
	}
	up := newUpstream(t, emptyReply("example.com. 3600 IN SOA a. b. 1 2 3 4 60"))
	_, at := startServer(t, zoneOf(), settingsWith(up))
	for range 3 {
		if r := ask(t, "udp", at, "none.example.com.", wire.TypeA); r.Rcode != wire.RcodeNameError || len(r.Ns) != 1 {
			t.Errorf("%v", r)
		}
	}
	if n := up.queries.Load(); n != 1 {
		t.Errorf("with a SOA record: asked %d times", n)
	}
	without := emptyReply("")
	up.answer.Store(&without)
	for range 3 {
		ask(t, "udp", at, "nothing.example.com.", wire.TypeA)
	}
	if n := up.queries.Load(); n != 4 {
		t.Errorf("without a SOA record: asked %d times", n-1)
	}
}

// TestConcurrentQuestions checks that concurrent clients with the same question
// cause one query to the upstream.
func TestConcurrentQuestions(t *testing.T) {
	gate := make(chan struct{})
	up := newUpstream(t, func(n string, m *wire.Msg) *wire.Msg {
		if m.Question[0].Qtype != wire.TypeHINFO {
			<-gate
		}
		return address(60)(n, m)
	})
	server, at := startServer(t, zoneOf(), settingsWith(up))
	var group sync.WaitGroup
	for range 100 {
		group.Go(func() {
			if r := ask(t, "udp", at, "example.com.", wire.TypeA); len(r.Answer) != 1 {
				t.Errorf("%v", r)
			}
		})
	}
	eventually(t, "all clients wait", func() bool { return server.Stats().InFlight == 100 })
	close(gate)
	group.Wait()
	if n := up.queries.Load(); n != 1 {
		t.Errorf("asked %d times", n)
	}
}

func TestDeadUpstreams(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	t.Parallel()
	dead, alive := newUpstream(t, noReply), newUpstream(t, address(60))
	refusing := hosttest.FreePort(t, "127.0.0.1") // without a listener
	settings := settingsWith(dead, alive)
	settings.Upstreams = append([]netip.AddrPort{refusing}, settings.Upstreams...)
	settings.Addresses = []netip.AddrPort{hosttest.FreePort(t, "127.0.0.1")}
	at := settings.Addresses[0].String()

	server := dns.New(zoneOf(), noStore{}, slog.New(slog.DiscardHandler))
	dns.SetProbeTimeout(server, 500*time.Millisecond)
	run(t, server, settings)

	for _, name := range []string{"a.example.", "b.example.", "c.example.", "d.example."} {
		if r := ask(t, "udp", at, name, wire.TypeA); len(r.Answer) != 1 {
			t.Errorf("%v", r)
		}
	}
	eventually(t, "the failed upstream is down", func() bool {
		s := server.Stats()
		return s.Upstreams[0].State == "down" && s.Upstreams[1].State == "down" && s.Upstreams[2].State == "up" && len(s.Problems) == 2
	})
	before := dead.queries.Load()
	for _, name := range []string{"e.example.", "f.example."} {
		ask(t, "udp", at, name, wire.TypeA)
	}
	if n := dead.queries.Load(); n != before {
		t.Errorf("%d more queries were sent to an upstream that is down", n-before)
	}
	// The upstream replies again, but not to the probe for a random name.
	back := func(n string, m *wire.Msg) *wire.Msg {
		if m.Question[0].Qtype == wire.TypeHINFO {
			return nil
		}
		return address(60)(n, m)
	}
	dead.answer.Store(&back)
	asking := 0
	eventually(t, "the upstream is used again", func() bool {
		asking++
		ask(t, "udp", at, fmt.Sprint("x", asking, ".example."), wire.TypeA)
		return server.Stats().Upstreams[1].State == "up"
	})
}

// TestNoUpstreamAnswers checks that clients get SERVFAIL, which should take
// less than 5 s, and that each upstream receives only a few queries.
func TestNoUpstreamAnswers(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	for name, list := range map[string][]*upstream{
		"one":   {newUpstream(t, noReply)},
		"three": {newUpstream(t, noReply), newUpstream(t, noReply), newUpstream(t, noReply)},
		"none":  nil,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			settings := settingsWith(list...)
			_, at := startServer(t, zoneOf(), settings)
			start := time.Now()
			for range 3 {
				if r := ask(t, "udp", at, "example.com.", wire.TypeA); r.Rcode != wire.RcodeServerFailure {
					t.Errorf("%v", r)
				}
			}
			t.Logf("three times SERVFAIL after %s", time.Since(start))
			for _, u := range list {
				if n := u.queries.Load(); n > 4 {
					t.Errorf("asked %d times", n)
				}
			}
		})
	}
}

func TestUpstreamThatTruncates(t *testing.T) {
	up := newUpstream(t, func(network string, m *wire.Msg) *wire.Msg {
		r := address(60)(network, m)
		if network == "udp" {
			r.Truncated, r.Answer = true, nil
		}
		return r
	})
	_, at := startServer(t, zoneOf(), settingsWith(up))
	if r := ask(t, "udp", at, "example.com.", wire.TypeA); len(r.Answer) != 1 || r.Truncated {
		t.Errorf("%v", r)
	}
}

// TestLargeAnswer checks that a large answer is received over TCP, and is sent to
// clients completely over TCP but truncated over UDP.
func TestLargeAnswer(t *testing.T) {
	up := newUpstream(t, func(network string, m *wire.Msg) *wire.Msg {
		r := new(wire.Msg)
		r.SetReply(m)
		for i := range 300 {
			r.Answer = append(r.Answer, &wire.A{Hdr: wire.RR_Header{Name: m.Question[0].Name, Rrtype: wire.TypeA, Class: 1, Ttl: 60}, A: net.IPv4(192, 0, byte(i>>8), byte(i))})
		}
		if network == "udp" {
			r.Truncate(512)
		}
		return r
	})
	_, at := startServer(t, zoneOf(), settingsWith(up))
	for range 2 {
		if r := ask(t, "udp", at, "example.com.", wire.TypeA); !r.Truncated || r.Rcode != wire.RcodeSuccess {
			t.Errorf("%v", r)
		}
		if r := ask(t, "tcp", at, "example.com.", wire.TypeA); len(r.Answer) != 300 {
			t.Errorf("%v", r)
		}
	}
}

// TestUpstreamWithForgedReplies has an upstream that sends wrong replies first, and
// in one case the correct one afterwards.
func TestUpstreamWithForgedReplies(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	t.Parallel()
	for _, validReply := range []bool{true, false} {
		at := hosttest.FreePort(t, "127.0.0.1")
		conn, err := net.ListenPacket("udp", at.String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		go func() {
			buffer := make([]byte, 4096)
			for {
				n, client, err := conn.ReadFrom(buffer)
				if err != nil {
					return
				}
				var m wire.Msg
				if m.Unpack(buffer[:n]) != nil {
					continue
				}
				for _, forged := range forgedReplies(&m, validReply) {
					_, _ = conn.WriteTo(forged, client)
				}
			}
		}()
		_, server := startServer(t, zoneOf(), dns.Settings{Upstreams: []netip.AddrPort{at}})
		r := ask(t, "udp", server, "example.com.", wire.TypeA)
		if validReply && (len(r.Answer) != 1 || !strings.Contains(r.Answer[0].String(), "192.0.2.80")) || !validReply && r.Rcode != wire.RcodeServerFailure {
			t.Errorf("honest %t: %v", validReply, r)
		}
	}
}

// forgedReplies returns replies that are malformed, or have a wrong question or ID.
func forgedReplies(m *wire.Msg, validReply bool) [][]byte {
	var out [][]byte
	add := func(change func(r *wire.Msg)) {
		r := address(60)("udp", m)
		rr, _ := wire.NewRR("example.com. 60 IN A 203.0.113.66")
		r.Answer = []wire.RR{rr}
		change(r)
		if text, err := r.Pack(); err == nil {
			out = append(out, text)
		}
	}
	add(func(r *wire.Msg) { r.Question[0].Name = "example.org." })
	add(func(r *wire.Msg) { r.Question[0].Qtype = wire.TypeAAAA })
	add(func(r *wire.Msg) { r.Question[0].Qclass = wire.ClassCHAOS })
	add(func(r *wire.Msg) { r.Question = nil })
	add(func(r *wire.Msg) { r.Id++ })
	add(func(r *wire.Msg) { r.Response = false })
	add(func(r *wire.Msg) { r.Opcode = wire.OpcodeNotify })
	out = append(out, nil, out[0][:5], out[0][:20])
	if validReply {
		add(func(r *wire.Msg) { *r = *address(60)("udp", m) })
	}
	return out
}

// TestUpstreamThatLoops has an upstream that forwards to this server. The
// server must detect the loop, and earlier queries must not multiply.
func TestUpstreamThatLoops(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	t.Parallel()
	at := hosttest.FreePort(t, "127.0.0.1")
	up := newLoopingUpstream(t, at)
	settings := settingsWith(up)
	settings.Addresses = []netip.AddrPort{at}
	server, _ := startServer(t, zoneOf(), settings)
	eventually(t, "the loop is detected without a client", func() bool { return server.Stats().Upstreams[0].State == "loops" })
	dns.Trust(server) // as if the upstream had just started to loop
	r := ask(t, "udp", at.String(), "first.example.com.", wire.TypeA)
	if r.Rcode != wire.RcodeServerFailure {
		t.Errorf("%v", r)
	}
	eventually(t, "the loop is detected", func() bool {
		return strings.Contains(strings.Join(server.Stats().Problems, "\n"), "forwards queries back")
	})
	before := up.queries.Load()
	for _, name := range []string{"a.example.com.", "b.example.com."} {
		if r := ask(t, "udp", at.String(), name, wire.TypeA); r.Rcode != wire.RcodeServerFailure {
			t.Errorf("%v", r)
		}
	}
	if n := up.queries.Load(); n != before || n > 4 {
		t.Errorf("asked %d times, %d of them after the loop was detected", n, n-before)
	}
}

// TestLoopBeforeTheZone checks that a loop is detected before there is a zone,
// because upstreams are probed as soon as the server listens.
func TestLoopBeforeTheZone(t *testing.T) {
	t.Parallel()
	at := hosttest.FreePort(t, "127.0.0.1")
	settings := settingsWith(newLoopingUpstream(t, at))
	settings.Addresses = []netip.AddrPort{at}
	server, _ := startServer(t, discovery.NewZone(), settings)
	eventually(t, "the loop is detected", func() bool { return server.Stats().Upstreams[0].State == "loops" })
}

// newLoopingUpstream returns an upstream that forwards all queries to a server.
func newLoopingUpstream(t *testing.T, at netip.AddrPort) *upstream {
	return newUpstream(t, func(network string, m *wire.Msg) *wire.Msg {
		client := wire.Client{Net: network, Timeout: 5 * time.Second}
		r, _, err := client.Exchange(m, at.String())
		if err != nil {
			return nil
		}
		return r
	})
}

// TestStaleAnswers checks that expired answers are used while no upstream
// replies.
func TestStaleAnswers(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	t.Parallel()
	up := newUpstream(t, address(1))
	server, at := startServer(t, zoneOf(), settingsWith(up))
	ask(t, "udp", at, "example.com.", wire.TypeA)
	quiet := noReply
	up.answer.Store(&quiet)
	eventually(t, "the answer has expired", func() bool {
		r := ask(t, "udp", at, "example.com.", wire.TypeA)
		if len(r.Answer) != 1 {
			t.Fatalf("%v", r)
		}
		return r.Answer[0].Header().Ttl == 30
	})
	if server.Stats().Stale == 0 {
		t.Error("the stale answer was not counted")
	}
	other := func(_ string, m *wire.Msg) *wire.Msg {
		r := new(wire.Msg)
		return r.SetRcode(m, wire.RcodeNameError)
	}
	up.answer.Store(&other)
	eventually(t, "the new answer is used", func() bool {
		return ask(t, "udp", at, "example.com.", wire.TypeA).Rcode == wire.RcodeNameError
	})
}

// TestQueriesInFlightLimit lets a client ask for names that the upstream does not
// answer, up to its limit. Another client must still get answers from the upstream.
func TestQueriesInFlightLimit(t *testing.T) {
	up := newUpstream(t, func(n string, m *wire.Msg) *wire.Msg {
		if m.Question[0].Name == "d.example." {
			return address(60)(n, m)
		}
		return noReply(n, m)
	})
	settings := settingsWith(up)
	settings.Addresses = []netip.AddrPort{hosttest.FreePort(t, "127.0.0.1")}
	at := settings.Addresses[0].String()
	server := dns.New(zoneOf(web()), noStore{}, slog.New(slog.DiscardHandler))
	dns.SetLimits(server, discovery.Limits{InFlight: 8, Connections: 8, ConnectionsPerClient: 8}) // one client may have 2 queries in flight
	run(t, server, settings)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, name := range []string{"a.example.", "b.example."} {
		m := new(wire.Msg)
		m.SetQuestion(name, wire.TypeA)
		go func() { _, _ = wire.ExchangeContext(ctx, m, at) }()
	}
	eventually(t, "two queries are in flight", func() bool { return server.Stats().InFlight == 2 })
	for _, network := range []string{"udp", "tcp"} {
		if r := ask(t, network, at, "c.example.", wire.TypeA); r.Rcode != wire.RcodeServerFailure {
			t.Errorf("%v", r)
		}
		if r := ask(t, network, at, "web.default.svc.cluster.local.", wire.TypeA); len(r.Answer) != 1 {
			t.Errorf("%v", r)
		}
	}
	neighbour := wire.Client{Timeout: wait, Dialer: &net.Dialer{LocalAddr: &net.UDPAddr{IP: net.IPv4(127, 0, 0, 2)}, Timeout: wait}}
	r, _, err := neighbour.Exchange(new(wire.Msg).SetQuestion("d.example.", wire.TypeA), at)
	if err != nil || len(r.Answer) != 1 {
		t.Errorf("another client: %v, %v", r, err)
	}
	if n := server.Stats().Busy; n != 2 {
		t.Errorf("%d queries were counted as refused", n)
	}
}

// TestAliases resolves services of type ExternalName.
func TestAliases(t *testing.T) {
	up := newUpstream(t, func(n string, m *wire.Msg) *wire.Msg {
		if m.Question[0].Name == "none.example." {
			r := new(wire.Msg)
			return r.SetRcode(m, wire.RcodeNameError)
		}
		return address(60)(n, m)
	})
	_, at := startServer(t, zoneOf(
		external("out", "www.example"), external("none", "none.example"),
		external("a", "web.default.svc.cluster.local"), external("b", "a.default.svc.cluster.local"),
		external("lost", "missing.default.svc.cluster.local"),
		external("x", "y.default.svc.cluster.local"), external("y", "x.default.svc.cluster.local"),
		web(),
	), settingsWith(up))
	for _, c := range []struct {
		name   string
		kind   uint16
		rcode  int
		answer string
	}{
		{"out", wire.TypeA, wire.RcodeSuccess, "CNAME www.example., A 192.0.2.80"},
		{"out", wire.TypeAAAA, wire.RcodeSuccess, "CNAME www.example."},
		{"out", wire.TypeCNAME, wire.RcodeSuccess, "CNAME www.example."},
		{"none", wire.TypeA, wire.RcodeNameError, "CNAME none.example."},
		{"a", wire.TypeA, wire.RcodeSuccess, "CNAME web.default.svc.cluster.local., A 10.96.0.20"},
		{"b", wire.TypeA, wire.RcodeSuccess, "CNAME a.default.svc.cluster.local., CNAME web.default.svc.cluster.local., A 10.96.0.20"},
		{"b", wire.TypeAAAA, wire.RcodeSuccess, "CNAME a.default.svc.cluster.local., CNAME web.default.svc.cluster.local."},
		{"lost", wire.TypeA, wire.RcodeNameError, "CNAME missing.default.svc.cluster.local."},
		{"x", wire.TypeA, wire.RcodeServerFailure, ""},
	} {
		for _, network := range []string{"udp", "tcp"} {
			name := strings.ToUpper(c.name) + ".default.svc.Cluster.local."
			r := ask(t, network, at, name, c.kind)
			var got []string
			for _, rr := range r.Answer {
				got = append(got, strings.Join(strings.Fields(rr.String())[3:], " "))
			}
			if text := strings.Join(got, ", "); r.Rcode != c.rcode || text != c.answer || r.Question[0].Name != name {
				t.Errorf("%s %s %s: %s %s", network, c.name, wire.TypeToString[c.kind], wire.RcodeToString[r.Rcode], text)
			}
		}
	}
	if n := up.queries.Load(); n != 5 { // answers without a SOA record are not cached
		t.Errorf("asked %d times", n)
	}
}

// TestLongAlias resolves an alias that does not fit into a UDP reply.
func TestLongAlias(t *testing.T) {
	label := strings.Repeat("x", 63)
	in := inputOf(external(label, strings.Repeat(label+".", 3)+label[:55]))
	in.Cluster.DNS.Domain = label + "." + label + "." + label[:45]
	zone := discovery.NewZone()
	zone.Update(in)
	up := newUpstream(t, address(60))
	_, at := startServer(t, zone, settingsWith(up))
	name := label + ".default.svc." + in.Cluster.DNS.Domain + "."
	if r := ask(t, "udp", at, name, wire.TypeA); !r.Truncated {
		t.Errorf("%v", r)
	}
	if r := ask(t, "tcp", at, name, wire.TypeA); len(r.Answer) != 2 {
		t.Errorf("%v", r)
	}
}

// TestResolvConf reads the upstreams from files that change.
func TestResolvConf(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	if !hosttest.Fresh(t) { // the server probes the addresses
		return
	}
	file, resolved := t.TempDir()+"/resolv.conf", t.TempDir()+"/resolved.conf"
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path+".new", []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}
	own := hosttest.FreePort(t, "127.0.0.1")
	server, at := startServer(t, zoneOf(), dns.Settings{Addresses: []netip.AddrPort{own}, ResolvConf: file, ResolvedConf: resolved})
	upstreams := func(want string) {
		t.Helper()
		eventually(t, "upstreams are "+want, func() bool {
			var got []string
			for _, u := range server.Stats().Upstreams {
				got = append(got, u.Address.String())
			}
			return strings.Join(got, " ") == want
		})
	}
	ask(t, "udp", at, "example.com.", wire.TypeA)
	if p := server.Stats().Problems; len(p) != 1 || !strings.Contains(p[0], "no such file") {
		t.Errorf("problems %v", p)
	}
	write(file, "# mine\nsearch example.com\nnameserver 192.0.2.1\nnameserver nonsense\nnameserver\nnameserver 2001:db8::1 # second\noptions ndots:2\n")
	upstreams("192.0.2.1:53 [2001:db8::1]:53")
	write(file, "nameserver 192.0.2.1\nnameserver 192.0.2.2\nnameserver 192.0.2.3\nnameserver 192.0.2.4\n")
	upstreams("192.0.2.1:53 192.0.2.2:53 192.0.2.3:53")
	write(resolved, "nameserver 192.0.2.7\n")
	write(file, "nameserver 127.0.0.53\noptions edns0 trust-ad\n")
	upstreams("192.0.2.7:53")
	write(resolved, "nameserver 192.0.2.8\n")
	upstreams("192.0.2.8:53")
	write(file, "")
	upstreams("")
	eventually(t, "a missing upstream is a problem", func() bool {
		return strings.Contains(strings.Join(server.Stats().Problems, "\n"), "no upstream")
	})
}

// TestOwnAddressAsUpstream has an upstream that is an address of the server
// itself.
func TestOwnAddressAsUpstream(t *testing.T) {
	own := hosttest.FreePort(t, "127.0.0.1")
	up := newUpstream(t, address(60))
	server, at := startServer(t, zoneOf(), dns.Settings{Addresses: []netip.AddrPort{own}, Upstreams: []netip.AddrPort{own, up.address}})
	if r := ask(t, "udp", at, "example.com.", wire.TypeA); len(r.Answer) != 1 {
		t.Errorf("%v", r)
	}
	if list := server.Stats().Upstreams; len(list) != 1 {
		t.Errorf("%v", list)
	}
}

// TestUpstreamWithoutEDNS has an upstream that replies FORMERR to EDNS queries.
func TestUpstreamWithoutEDNS(t *testing.T) {
	up := newUpstream(t, func(n string, m *wire.Msg) *wire.Msg {
		if m.IsEdns0() != nil {
			r := new(wire.Msg)
			r.SetRcode(m, wire.RcodeFormatError)
			r.Question = nil
			return r
		}
		return address(60)(n, m)
	})
	_, at := startServer(t, zoneOf(), settingsWith(up))
	if r := ask(t, "udp", at, "example.com.", wire.TypeA); len(r.Answer) != 1 {
		t.Errorf("%v", r)
	}
}
