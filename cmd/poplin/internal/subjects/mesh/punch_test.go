package mesh

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
)

func seenAt(address string, ports int) (s sighting) {
	for port := range ports {
		s.public = append(s.public, netip.AddrPortFrom(netip.MustParseAddr(address), uint16(1000+port)))
	}
	return s
}

// A router without a firewall needs its own host to begin, after 30 s without a packet. Either end may be behind it.
func TestEachEndBeginsAfterSilence(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		start := time.Unix(rapid.Int64Range(0, 200).Draw(t, "start"), 0)
		ports := rapid.IntRange(1, 4)
		places := []sighting{seenAt("192.0.2.1", ports.Draw(t, "ports")), seenAt("192.0.2.2", ports.Draw(t, "ports"))}

		ends := []*peer{{goesFirst: true, punch: punch{goesFirst: true}}, {}}
		for i, p := range ends {
			p.punch.locate(places[i], places[1-i], start)
		}

		var hasBegun [2]bool
		var pointsSince [2]time.Time
		last := start

		for now := start; now.Sub(start) < 130*time.Second; now = now.Add(hurriedInterval) {
			for i, p := range ends {
				var todo actions
				p.tendDirect(wireguard.Session{}, &todo, now)

				for _, r := range todo.redirects {
					pointsSince[i] = time.Time{}
					if r.to.IsValid() {
						hasBegun[i] = hasBegun[i] || now.Sub(last) > 30*time.Second
						pointsSince[i], last = now, now
					}
				}

				if !pointsSince[i].IsZero() && now.Sub(pointsSince[i]) >= 5*time.Second {
					t.Fatal("WireGuard would repeat its handshake")
				}
			}
		}

		if hasBegun != [2]bool{true, true} {
			t.Fatalf("the ends have begun: %v", hasBegun)
		}
	})
}

func TestAttemptSparesSessionThatIsHeard(t *testing.T) {
	now, p := time.Unix(0, 0), &peer{}
	p.punch.locate(seenAt("192.0.2.1", 1), seenAt("192.0.2.2", 2), now)

	var todo actions
	for second := range int64(200) {
		p.tendDirect(wireguard.Session{Received: 1 + second}, &todo, now.Add(time.Duration(second)*time.Second))
	}
	if len(todo.redirects) > 0 {
		t.Error(todo.redirects)
	}
}

func TestOnlyUsableEndpointsOfRelaysCount(t *testing.T) {
	c := &schema.Config{Cluster: &schema.Cluster{
		Overlay:      schema.Overlay{Mesh: true},
		PodCIDRs:     []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")},
		ServiceCIDRs: []netip.Prefix{netip.MustParsePrefix("10.96.0.0/16")},
	}}
	var result round.Result
	result.Host.Underlay.Addresses = []netip.Addr{netip.MustParseAddr("192.168.1.10")}

	add := func(isRelay bool, state record.Liveness, address string) {
		n := &schema.Node{Relay: isRelay}
		n.Name.Name = fmt.Sprint(len(c.Nodes))
		seen := map[string]netip.AddrPort{"office": netip.MustParseAddrPort(address + ":7")}

		c.Nodes = append(c.Nodes, n)
		result.View.Peers = append(result.View.Peers, record.Peer{Name: n.Name.Name, State: state, Info: record.Info{Seen: seen}})
	}

	add(false, record.Alive, "192.0.2.1")
	add(true, record.Failed, "192.0.2.2")
	for _, address := range []string{"192.168.1.10", "127.0.0.1", "10.244.1.1", "10.96.0.1", "248.0.0.1", "192.0.2.3", "192.0.2.3"} {
		add(true, record.Alive, address)
	}

	if got := fmt.Sprint(sight(c, result, "office").public); got != "[192.0.2.3:7]" {
		t.Error(got)
	}
}

func TestEndsKeepTheirOrderAfterALoss(t *testing.T) {
	for _, lost := range []time.Time{time.Unix(0, 0), time.Unix(0, 0).Add(punchPeriod)} {
		for _, goesFirst := range []bool{true, false} {
			p := punch{there: seenAt("192.0.2.2", 1), goesFirst: goesFirst}
			p.begin(lost)

			if sends := p.next(silence{restarts: 1}, lost).IsValid(); sends != goesFirst {
				t.Errorf("at %s, goes first: %t, sends at once: %t", lost, goesFirst, sends)
			}
		}
	}
}

func TestEndpointStaysUntilItsNodeMoves(t *testing.T) {
	p := punch{there: seenAt("192.0.2.2", 1)}

	if p.locate(sighting{}, sighting{}, time.Now()); len(p.candidates()) != 1 {
		t.Error("the endpoint is gone with the relays")
	}
	if p.locate(sighting{}, sighting{own: netip.MustParseAddrPort("203.0.113.5:51820")}, time.Now()); len(p.candidates()) > 0 {
		t.Error("the endpoint stays although the node has another address")
	}
}

// The session rests at the last endpoint of an attempt, so that one also works if the answer takes a second.
func TestEachEndpointComesLast(t *testing.T) {
	start, p := time.Unix(0, 0), &peer{}
	p.punch.locate(seenAt("192.0.2.1", 1), seenAt("192.0.2.2", 1), start)

	var last string
	cameLast := map[string]bool{}

	for now := start; p.punch.attempts < patience; now = now.Add(hurriedInterval) {
		var todo actions
		p.tendDirect(wireguard.Session{}, &todo, now)

		for _, r := range todo.redirects {
			switch {
			case !r.to.IsValid():
				cameLast[last] = true
			case len(todo.mirrors) == 1 && todo.mirrors[0].to == r.to:
				last = "fresh"
			default:
				last = r.to.String()
			}
		}
	}

	if !cameLast["fresh"] || !cameLast["192.0.2.2:1000"] {
		t.Error(cameLast)
	}
}

func TestNeighbourOfRelayIsAtItsRouter(t *testing.T) {
	relay := &schema.Node{Relay: true, AdvertiseName: "home.example.net"}
	relay.Name.Name = "nas"
	c := &schema.Config{Cluster: &schema.Cluster{Overlay: schema.Overlay{Mesh: true}}, Nodes: []*schema.Node{relay}}

	now, own := time.Now(), netip.MustParseAddrPort("192.168.1.11:51820")
	p := &peer{endpoint: own, punch: punch{there: sighting{own: own}}, paths: paths{direct: pings{answered: now}}}
	m := &Mesh{isRelay: true, isForwarded: isForwarded(relay), peers: map[string]*peer{"desk": p}, kick: func() {}}
	m.publish(now)

	var result round.Result
	result.View.Peers = []record.Peer{{
		Name: "nas", State: record.Alive, Info: record.Info{Seen: m.Seen()},
		Endpoints: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:4500")},
	}}

	if got := fmt.Sprint(sight(c, result, "desk").public); got != "[192.0.2.1:51820]" {
		t.Error(got)
	}
}

func TestRelayOfLargeMeshPublishesRarely(t *testing.T) {
	m := &Mesh{isRelay: true, peers: map[string]*peer{}, kick: func() {}}
	for i := range 28 {
		m.peers[fmt.Sprint(i)] = &peer{endpoint: netip.MustParseAddrPort("192.0.2.1:1000"), paths: paths{rests: restsAmong(28)}}
	}

	// One peer after the other answers, and then all fall silent.
	start := time.Now()
	var counts []int
	for tick := range 200 {
		now := start.Add(time.Duration(tick) * hurriedInterval)
		if p := m.peers[fmt.Sprint(tick)]; p != nil {
			p.paths.direct = pings{answered: now, waiting: start.Add(10 * time.Second)}
		}

		m.publish(now)
		counts = append(counts, len(m.Seen()))
	}

	if counts[100] != 28 || counts[199] != 0 || len(slices.Compact(slices.Clone(counts))) > 8 {
		t.Errorf("published endpoints, by tick: %v", counts)
	}
}

// A host whose neighbour has taken its public port may also get several. That must not hide the router of the other end.
func TestReasonNamesEachRouterWithSeveralPorts(t *testing.T) {
	for _, c := range []struct {
		here, there int // ports
		want        string
	}{
		{1, 2, "the router of beta uses another port for each destination"},
		{2, 1, "the router of this node uses another port for each destination"},
		{2, 2, "the routers of this node and of beta use another port for each destination"},
	} {
		p := punch{here: seenAt("192.0.2.1", c.here), there: seenAt("192.0.2.2", c.there), attempts: patience}
		if got := p.reason("beta"); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
