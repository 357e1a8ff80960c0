package dns_test

import (
	"log/slog"
	"net/netip"
	"sync"
	"testing"

	wire "github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery/dns"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// containers is an identifier for which each unknown client may be a new container.
type containers struct {
	mu      sync.Mutex
	known   map[netip.Addr]string
	renewed chan struct{}
	asked   int
	local   map[netip.Addr]string
}

func (c *containers) IsLocalName(client netip.Addr, name string) bool { return c.local[client] == name }

func (c *containers) Identify(client netip.Addr, _ bool) (string, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.asked++
	if namespace, known := c.known[client]; known {
		return namespace, nil
	}
	return "", c.renewed
}

func (c *containers) add(client netip.Addr, namespace string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.known[client] = namespace
	close(c.renewed)
	c.renewed = make(chan struct{})
}

func (c *containers) questions() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.asked
}

func serverWithContainers(t *testing.T) (*dns.Server, *containers) {
	c := &containers{known: map[netip.Addr]string{}, renewed: make(chan struct{})}
	server := dns.New(zoneOf(web()), noStore{}, slog.New(slog.DiscardHandler))
	server.SetIdentifier(c)

	run(t, server, dns.Settings{
		Addresses: []netip.AddrPort{hosttest.FreePort(t, "127.0.0.1")}, Allowed: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")},
		ResolvConf: t.TempDir() + "/none",
	})
	return server, c
}

func TestFirstQueryWaitsForItsSender(t *testing.T) {
	server, c := serverWithContainers(t)
	for _, test := range []struct {
		client, namespace string
		want              int
	}{
		{"10.244.1.130", "default", wire.RcodeSuccess},
		{"172.18.0.2", "default", wire.RcodeSuccess}, // its address on another network
		{"172.18.0.3", "", wire.RcodeRefused},        // no pod
	} {
		client, before := netip.MustParseAddr(test.client), c.questions()
		replies := make(chan *wire.Msg, 1)
		go func() { replies <- dns.Reply(server, new(wire.Msg).SetQuestion("web.", wire.TypeA), client) }()
		eventually(t, "the query has arrived", func() bool { return c.questions() > before })

		c.add(netip.MustParseAddr("10.244.1.200"), "other")
		c.add(client, test.namespace)
		if r := <-replies; r.Rcode != test.want || test.want == wire.RcodeSuccess && len(r.Answer) != 2 {
			t.Errorf("%s: %v", client, r)
		}
	}
}

// TestSenderThatStaysUnknown checks that such a client gets no wrong answer, and all others.
func TestSenderThatStaysUnknown(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	t.Parallel()

	server, c := serverWithContainers(t)
	client := netip.MustParseAddr("10.244.1.130")
	if r := dns.Reply(server, new(wire.Msg).SetQuestion("web.", wire.TypeA), client); r.Rcode != wire.RcodeServerFailure {
		t.Errorf("short name: %v", r)
	}

	for _, name := range []string{"web.default.", "web.default.svc."} {
		if r := dns.Reply(server, new(wire.Msg).SetQuestion(name, wire.TypeA), client); len(r.Answer) != 2 {
			t.Errorf("name with a namespace: %v", r)
		}
	}

	// If each of these were held, they would take longer than any test may.
	for range 1000 {
		if r := dns.Reply(server, new(wire.Msg).SetQuestion("web.default.svc.cluster.local.", wire.TypeA), client); len(r.Answer) != 1 {
			t.Fatalf("full name: %v", r)
		}
	}

	c.add(client, "default")
	if r := dns.Reply(server, new(wire.Msg).SetQuestion("web.", wire.TypeA), client); len(r.Answer) != 2 {
		t.Errorf("short name of a known client: %v", r)
	}
}

func TestLocalNameNeverMeansAService(t *testing.T) {
	server, c := serverWithContainers(t)
	owner := netip.MustParseAddr("10.244.1.130")
	other := netip.MustParseAddr("10.244.1.131")
	c.add(owner, "default")
	c.add(other, "default")
	c.local = map[netip.Addr]string{owner: "web."}

	for _, test := range []struct {
		client netip.Addr
		name   string
		want   int
	}{
		{owner, "web.", wire.RcodeNameError}, {owner, "web.default.", wire.RcodeSuccess}, {other, "web.", wire.RcodeSuccess},
	} {
		if r := dns.Reply(server, new(wire.Msg).SetQuestion(test.name, wire.TypeA), test.client); r.Rcode != test.want {
			t.Errorf("%s: %v", test.client, r)
		}
	}
}
