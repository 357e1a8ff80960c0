package mesh

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

func TestCauseOfLostRelay(t *testing.T) {
	for _, c := range []struct {
		address string
		pingErr error
		code    record.ProblemCode
		remedy  string
	}{
		{"203.0.113.10", nil, "relay-unreachable", "UDP port 51820 is open"},
		{"2001:db8::10", nil, "relay-unreachable", "use IPv4: give Node vps such an address"},
		{"203.0.113.10", syscall.EPERM, "paths-untested", "CAP_NET_RAW"},
	} {
		var snap round.Snapshot
		cluster := &schema.Cluster{Overlay: schema.Overlay{Mesh: true, Port: 51820}}
		snap.Inputs.Revision = &revision.Revision{Config: &schema.Config{Cluster: cluster}}
		snap.Result.Host.Underlay.Addresses = []netip.Addr{netip.MustParseAddr("192.168.1.10")}
		at := netip.AddrPortFrom(netip.MustParseAddr(c.address), 51820)
		snap.Result.View.Peers = []record.Peer{{Name: "vps", Endpoints: []netip.AddrPort{at}}}

		m := New(nil, slog.New(slog.DiscardHandler), nil)
		m.peers = map[string]*peer{"vps": {name: "vps", isRelay: true, choice: choice{kind: noPath}}}
		m.setPingError(c.pingErr)

		got := m.Problems(snap)
		if len(got) != 1 || got[0].Code != c.code || !got[0].WithSeverity().Critical || !strings.Contains(got[0].Remedy, c.remedy) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

// relayedReason returns what status on the node home says about the relayed path to office.
func relayedReason(m *Mesh) string {
	m.peers["office"].choice.kind = relayed

	status := api.Status{Peers: []api.Peer{{Name: "office"}}}
	m.Describe(&status, round.Snapshot{})
	return status.Peers[0].Path.Reason
}

func TestReasonNamesOutdatedAdvertise(t *testing.T) {
	const advertised, other = "198.51.100.2", "198.51.100.9"

	for _, node := range []string{"home", "office"} {
		m := New(nil, slog.New(slog.DiscardHandler), nil) // it remembers the endpoints of earlier cases

		for _, c := range []struct {
			name, advertise, address string
			seen                     [2]string // by each relay
			isNamed                  bool
		}{
			{name: "another address", advertise: advertised, seen: [2]string{other, other}, isNamed: true},
			{name: "back at its address", advertise: advertised},
			{name: "another port", advertise: advertised, seen: [2]string{advertised, advertised}},
			{name: "two uplinks", advertise: advertised, seen: [2]string{other, ""}},
			{name: "a relay in its LAN", advertise: advertised, seen: [2]string{"10.0.0.5", ""}},
			{name: "only relays in its LAN", advertise: advertised, seen: [2]string{"10.0.0.5", "10.0.0.5"}},
			{name: "another address, and a relay in its LAN", advertise: advertised, seen: [2]string{other, "10.0.0.5"}, isNamed: true},
			{name: "an address of the host", advertise: advertised, address: advertised, seen: [2]string{other, other}},
			{name: "a private address", advertise: "10.8.0.2", seen: [2]string{other, other}},
			{name: "another family", advertise: "2001:db8::2", seen: [2]string{other, other}},
		} {
			config := &schema.Config{Cluster: &schema.Cluster{Overlay: schema.Overlay{Mesh: true}}}
			for _, name := range []string{"home", "office", "vps-0", "vps-1"} {
				n := &schema.Node{Relay: strings.HasPrefix(name, "vps")}
				n.Name.Name = name
				config.Nodes = append(config.Nodes, n)
			}

			config.Node(node).Advertise = netip.AddrPortFrom(netip.MustParseAddr(c.advertise), 8286)
			if c.address != "" {
				config.Node(node).Addresses = []netip.Addr{netip.MustParseAddr(c.address)}
			}

			var result round.Result
			for i, address := range c.seen {
				seen := map[string]netip.AddrPort{}
				if address != "" {
					seen[node] = netip.AddrPortFrom(netip.MustParseAddr(address), 7)
				}
				result.View.Peers = append(result.View.Peers, record.Peer{Name: fmt.Sprint("vps-", i), State: record.Alive, Info: record.Info{Seen: seen}})
			}

			in := round.Inputs{Revision: &revision.Revision{Config: config}}
			in.Node = "home"
			m.Prepare(in, result)

			got := relayedReason(m)
			want := fmt.Sprintf("; Node %s has %s in advertise, but relays see it at %s", node, advertised, other)
			if c.isNamed && !strings.HasSuffix(got, want) || !c.isNamed && strings.Contains(got, "advertise") {
				t.Errorf("%s, %s: %s", node, c.name, got)
			}
		}
	}
}

func TestReasonNamesFailedFreshPort(t *testing.T) {
	if !hosttest.FreshNetwork(t) { // it has no route
		return
	}

	p := &peer{name: "office", relays: []string{"vps"}}
	p.punch = punch{here: seenAt("192.0.2.1", 1), there: seenAt("192.0.2.2", 1), attempts: patience}

	m := New(nil, slog.New(slog.DiscardHandler), nil)
	m.peers = map[string]*peer{"office": p}

	m.openMirror(mirror{p, 51820, p.punch.freshEndpoint(time.Now())})
	if got := relayedReason(m); !strings.Contains(got, "cannot try a fresh port") || !strings.Contains(got, "network is unreachable") {
		t.Error(got)
	}

	p.punch.begin(time.Now())
	p.punch.attempts = patience
	if got := relayedReason(m); strings.Contains(got, "fresh port") {
		t.Errorf("after a new beginning: %s", got)
	}
}

func TestSitesWithoutSharedRelay(t *testing.T) {
	for _, state := range []record.Liveness{record.Alive, record.Failed} {
		relay := &schema.Node{Relay: true}
		relay.Name.Name = "vps-1"

		var snap round.Snapshot
		cluster := &schema.Cluster{Overlay: schema.Overlay{Mesh: true}}
		snap.Inputs.Revision = &revision.Revision{Config: &schema.Config{Cluster: cluster, Nodes: []*schema.Node{relay}}}
		snap.Result.View.Peers = []record.Peer{{Name: "office", State: state}}

		m := New(nil, slog.New(slog.DiscardHandler), nil)
		m.peers = map[string]*peer{
			"office": {choice: choice{kind: noPath}},
			"vps-1":  {isRelay: true, choice: choice{kind: direct}},
			"vps-2":  {isRelay: true, choice: choice{kind: relayed}},
		}

		got := m.Problems(snap)
		if len(got) != 1 || got[0].Critical != (state == record.Alive) || strings.Contains(got[0].What, "reaches office") != got[0].Critical {
			t.Errorf("the office is %s: %+v", state, got)
		}
	}
}
