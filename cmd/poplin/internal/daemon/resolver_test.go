package daemon

import (
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

func dnsCluster() *schema.Cluster {
	c := &schema.Cluster{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}, ServiceCIDRs: []netip.Prefix{netip.MustParsePrefix("10.96.0.0/16")}}
	c.DNS.Enabled, c.DNS.Domain = true, "cluster.local"
	c.DNS.Addresses = []netip.Addr{netip.MustParseAddr("10.96.0.10")}
	c.DNS.AllowFrom = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
	return c
}

func dnsResult(subnets ...string) round.Result {
	var result round.Result
	result.Host.Underlay.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	for _, text := range subnets {
		p := netip.MustParsePrefix(text)
		result.Subnets = append(result.Subnets, compile.Subnet{Bridge: "poplin-br0", Prefixes: []netip.Prefix{p}, Gateways: []netip.Addr{p.Addr().Next()}})
	}
	return result
}

// TestDNSSettings checks that the server listens only on the bridge, and answers
// pods, this host, and the clients that the Cluster allows.
func TestDNSSettings(t *testing.T) {
	s := dnsSettings(dnsCluster(), dnsResult("10.244.1.0/24", "10.244.9.0/24"), 7)
	var addresses []string
	for _, a := range s.Addresses {
		addresses = append(addresses, a.String())
	}
	if want := []string{"10.96.0.10:53", "10.244.1.1:53", "10.244.9.1:53"}; !slices.Equal(addresses, want) || s.Rate != 7 {
		t.Errorf("listens on %v, want %v; rate %d", addresses, want, s.Rate)
	}
	allowed := func(text string) bool {
		return slices.ContainsFunc(s.Allowed, func(p netip.Prefix) bool { return p.Contains(netip.MustParseAddr(text)) })
	}
	for text, want := range map[string]bool{
		"10.244.2.9": true, "192.0.2.1": true, "198.51.100.7": true, "192.0.2.2": false, "203.0.113.1": false, "10.96.0.20": false,
	} {
		if allowed(text) != want {
			t.Errorf("%s is allowed: %t", text, !want)
		}
	}
	if s := dnsSettings(dnsCluster(), dnsResult(), 0); len(s.Addresses) != 0 {
		t.Errorf("without a bridge it listens on %v", s.Addresses)
	}
}

// TestZoneWaitsForGossip checks that the zone does not exist until gossip has reported
// the pods of other nodes, and that it stays from then on.
func TestZoneWaitsForGossip(t *testing.T) {
	r := newResolver(Options{Log: slog.New(slog.DiscardHandler)}, nil)
	in := round.Inputs{Gossip: true, Revision: &revision.Revision{Config: &schema.Config{Cluster: dnsCluster()}}}
	result := dnsResult("10.244.1.0/24")
	r.update(in, result)
	if r.zone.Table() != nil {
		t.Fatal("the zone exists before gossip has joined")
	}
	in.Members.Joined = true
	r.update(in, result)
	if r.zone.Table() == nil {
		t.Fatal("the zone does not exist")
	}
	first := r.zone.Table()
	in.Members.Joined = false
	in.Revision.Config.Cluster.DNS.Domain = "example.net"
	r.update(in, result)
	const typeTXT = 16
	if m := r.zone.Table().Lookup("dns-version.example.net.", typeTXT); r.zone.Table() == first || m == nil || len(m.Answer) != 1 {
		t.Error("the zone did not change with the documents")
	}
}

// TestZoneWithoutGossip checks that the zone waits only a moment for gossip. It then denies no name that
// a pod of another node could have, but those of the search list.
func TestZoneWithoutGossip(t *testing.T) {
	r, kicked := newResolver(Options{Log: slog.New(slog.DiscardHandler)}, nil), make(chan struct{})
	r.kick = func() { close(kicked) }
	in := round.Inputs{Gossip: true, Revision: &revision.Revision{Config: &schema.Config{Cluster: dnsCluster()}}}
	result, headless := dnsResult("10.244.1.0/24"), &schema.Service{Headless: true}
	headless.Meta.Name = schema.Name{Namespace: "shop", Name: "db"}
	result.Services = []*services.Service{{Document: headless}}

	r.update(in, result)
	select {
	case <-kicked:
	case <-time.After(30 * time.Second):
		t.Fatal("no round is requested")
	}

	const typeA, servfail, nxdomain = 1, 2, 3
	for _, joined := range []bool{false, true} {
		in.Members.Joined = joined
		r.update(in, result)

		for name, unjoined := range map[string]int{
			"db.shop.svc": servfail, "primary.db.shop.svc": servfail, "10-244-2-2.shop.pod": servfail, "example.com.shop.svc": nxdomain,
		} {
			got := r.zone.Table().Lookup(name+"."+dnsCluster().DNS.Domain+".", typeA).Rcode
			if joined && got != nxdomain || !joined && got != unjoined {
				t.Errorf("joined %v: %s has the response code %d", joined, name, got)
			}
		}
	}
}

// TestDNSProblems checks that failed listeners and upstreams are problems. A
// host without any upstream has none.
func TestDNSProblems(t *testing.T) {
	at := netip.MustParseAddrPort("10.96.0.10:53")
	s := discovery.Stats{Listeners: []discovery.ListenerStats{{Address: at, Error: "address already in use"}, {Address: at}}}
	s.Problems = []string{s.Listeners[0].Problem(), "DNS has no upstream"}
	const remedy = "stop the process that uses the port (ss -lnptu sport = :53), or keep it off Poplin's links; " +
		"for dnsmasq, add the lines bind-dynamic and except-interface=poplin* to its configuration"
	if got := monitor.DNSProblems(dnsCluster(), s); len(got) != 1 || got[0].Remedy != remedy {
		t.Errorf("%+v", got)
	}
	s.Upstreams = []discovery.UpstreamStats{{Address: netip.MustParseAddrPort("192.0.2.53:53"), State: "down"}, {State: "up"}}
	if got := monitor.DNSProblems(dnsCluster(), s); len(got) != 2 || got[1].WithSeverity().Critical ||
		got[1].What != "upstream 192.0.2.53:53 does not answer" {
		t.Errorf("%+v", got)
	}
}

// TestDNSSeverity checks that only a lasting failure at an address that pods use is critical.
func TestDNSSeverity(t *testing.T) {
	for _, c := range []struct {
		address  string
		retries  int
		critical bool
	}{{"10.96.0.10:53", 0, false}, {"10.96.0.10:53", 9, true}, {"10.244.1.1:53", 9, false}} {
		l := discovery.ListenerStats{Address: netip.MustParseAddrPort(c.address), Error: "address already in use", Retries: c.retries}
		if got := monitor.DNSProblems(dnsCluster(), discovery.Stats{Listeners: []discovery.ListenerStats{l}}); got[0].Critical != c.critical {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
