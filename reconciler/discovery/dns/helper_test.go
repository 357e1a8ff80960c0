package dns_test

import (
	"context"
	"log/slog"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	wire "github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/discovery/dns"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// wait is the timeout for conditions.
const wait = 30 * time.Second

// eventually waits until a condition is met.
func eventually(t testing.TB, what string, met func() bool) {
	t.Helper()
	for end := time.Now().Add(wait); !met(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not in %s: %s", wait, what)
		}
	}
}

// zoneOf returns a zone with these services.
func zoneOf(list ...*services.Service) *discovery.Zone {
	zone := discovery.NewZone()
	zone.Update(inputOf(list...))
	return zone
}

func inputOf(list ...*services.Service) discovery.Input {
	c := &schema.Cluster{
		PodCIDRs:     []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")},
		ServiceCIDRs: []netip.Prefix{netip.MustParsePrefix("10.96.0.0/16")},
	}
	c.DNS.Domain, c.DNS.Addresses = "cluster.local", []netip.Addr{netip.MustParseAddr("10.96.0.10")}
	return discovery.Input{Cluster: c, Services: list}
}

// web returns a service with a cluster IP.
func web() *services.Service {
	s := &schema.Service{Type: schema.ClusterIP, ClusterIPs: []netip.Addr{netip.MustParseAddr("10.96.0.20")}}
	s.Namespace, s.Name.Name = "default", "web"
	s.Ports = []schema.ServicePort{{Name: "http", Protocol: schema.TCP, Port: 80}}
	return &services.Service{Document: s}
}

// headless returns a headless service with n endpoints.
func headless(name string, n int) *services.Service {
	s := &schema.Service{Type: schema.ClusterIP, Headless: true}
	s.Namespace, s.Name.Name = "default", name
	r := &services.Service{Document: s}
	for i := range n {
		r.Headless = append(r.Headless, services.HeadlessEndpoint{Address: netip.AddrFrom4([4]byte{10, 244, byte(i >> 8), byte(i)}), Weight: 1})
	}
	return r
}

// external returns a service of type ExternalName.
func external(name, target string) *services.Service {
	s := &schema.Service{Type: schema.ExternalName, ExternalName: target}
	s.Namespace, s.Name.Name = "default", name
	return &services.Service{Document: s}
}

// noStore is a listen.Store that keeps nothing.
type noStore struct{}

func (noStore) Take(string) (int, bool) { return 0, false }
func (noStore) Put(string, int)         {}
func (noStore) Remove(string)           {}

// startServer runs a server on the addresses in settings, or on a free port of
// 127.0.0.1, and waits until it listens.
func startServer(t testing.TB, zone *discovery.Zone, settings dns.Settings) (*dns.Server, string) {
	t.Helper()
	if settings.Addresses == nil {
		settings.Addresses = []netip.AddrPort{hosttest.FreePort(t, "127.0.0.1")}
	}
	if settings.Upstreams == nil && settings.ResolvConf == "" {
		settings.ResolvConf = t.TempDir() + "/none"
	}
	server := dns.New(zone, noStore{}, slog.New(slog.DiscardHandler))
	run(t, server, settings)
	return server, settings.Addresses[0].String()
}

// run runs a server until the test ends, and waits until it listens.
func run(t testing.TB, server *dns.Server, settings dns.Settings) {
	t.Helper()
	server.Configure(settings)
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() { server.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		done.Wait()
	})
	eventually(t, "the server listens", func() bool {
		list := server.Stats().Listeners
		for _, l := range list {
			if l.Error != "" {
				return false
			}
		}
		return len(list) == len(settings.Addresses) && (len(settings.Upstreams) == 0 || len(server.Stats().Upstreams) > 0)
	})
}

// ask sends a query over "udp" or "tcp" and returns the reply.
func ask(t testing.TB, network, server, name string, kind uint16) *wire.Msg {
	t.Helper()
	m := new(wire.Msg)
	m.SetQuestion(name, kind)
	return send(t, network, server, m)
}

func send(t testing.TB, network, server string, m *wire.Msg) *wire.Msg {
	t.Helper()
	client := wire.Client{Net: network, Timeout: wait, UDPSize: 65535}
	r, _, err := client.Exchange(m, server)
	if err != nil {
		t.Fatalf("%s %s: %v", network, m.Question[0].Name, err)
	}
	return r
}

// upstream is a fake resolver. It counts queries other than probes.
type upstream struct {
	address netip.AddrPort
	queries atomic.Int64
	// answer returns the reply to a query, or nil for none.
	answer atomic.Pointer[func(network string, m *wire.Msg) *wire.Msg]
}

func newUpstream(t testing.TB, answer func(network string, m *wire.Msg) *wire.Msg) *upstream {
	t.Helper()
	return newUpstreamAt(t, hosttest.FreePort(t, "127.0.0.1"), answer)
}

func newUpstreamAt(t testing.TB, at netip.AddrPort, answer func(network string, m *wire.Msg) *wire.Msg) *upstream {
	t.Helper()
	u := &upstream{address: at}
	u.answer.Store(&answer)
	for _, network := range []string{"udp", "tcp"} {
		started := make(chan error, 2)
		server := &wire.Server{Addr: u.address.String(), Net: network, NotifyStartedFunc: func() { started <- nil }}
		server.Handler = wire.HandlerFunc(func(w wire.ResponseWriter, m *wire.Msg) {
			if m.Question[0].Qtype != wire.TypeHINFO && m.Question[0].Name != "." { // not a probe
				u.queries.Add(1)
			}
			if r := (*u.answer.Load())(network, m); r != nil {
				_ = w.WriteMsg(r)
			}
		})
		go func() { started <- server.ListenAndServe() }()
		if err := <-started; err != nil {
			t.Fatal(err)
		}

		// Shutdown may return while the server is still closing its socket, so wait for ListenAndServe before the port is used again.
		t.Cleanup(func() {
			_ = server.Shutdown()
			<-started
		})
	}
	return u
}

// address replies to queries for type A with one address.
func address(ttl int) func(string, *wire.Msg) *wire.Msg {
	return func(_ string, m *wire.Msg) *wire.Msg {
		r := new(wire.Msg)
		r.SetReply(m)
		r.RecursionAvailable = true
		if m.Question[0].Qtype == wire.TypeA {
			rr, _ := wire.NewRR(m.Question[0].Name + " " + strconv.Itoa(ttl) + " IN A 192.0.2.80")
			r.Answer = append(r.Answer, rr)
		}
		return r
	}
}

// packQuery returns a query in wire format; size 0 means without EDNS.
func packQuery(t testing.TB, name string, size uint16) []byte {
	t.Helper()
	m := new(wire.Msg)
	m.SetQuestion(name, wire.TypeA)
	if size > 0 {
		m.SetEdns0(size, false)
	}
	b, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return b
}
