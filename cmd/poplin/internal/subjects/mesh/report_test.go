package mesh

import (
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
)

// observer is one node whose pings take time, and the history of its warnings.
type observer struct {
	*Mesh
	snap     round.Snapshot
	now      time.Time
	random   *rand.Rand
	sessions map[string]wireguard.Session
	underWay []echo

	trip     time.Duration
	lost     map[string]float64 // by a node on the path, or by the endpoint of a direct path
	warnings []string           // one for each change
}

type echo struct {
	from      netip.Addr
	sent, due time.Time
}

// newObserver takes peers as "NAME ENDPOINT...". The peer vps is a relay.
func newObserver(seed uint64, peers ...string) *observer {
	o := &observer{
		Mesh: New(nil, slog.New(slog.DiscardHandler), func() {}), now: time.Now(), random: rand.New(rand.NewPCG(seed, 1)),
		sessions: map[string]wireguard.Session{}, trip: 80 * time.Millisecond, warnings: []string{""},
	}
	o.allowance = func() time.Duration { return 0 }

	c := &schema.Config{Cluster: &schema.Cluster{Overlay: schema.Overlay{Mesh: true, Port: ownPort}}}
	for _, text := range slices.Sorted(slices.Values(append(peers, "self 203.0.113.99:51820"))) {
		fields := strings.Fields(text)
		p := record.Peer{Name: fields[0]}
		for _, at := range fields[1:] {
			p.Endpoints = append(p.Endpoints, netip.MustParseAddrPort(at))
		}

		n := &schema.Node{PublicKey: p.Name, Relay: p.Name == "vps", Advertise: p.Endpoints[0]}
		n.Name.Name = p.Name
		c.Nodes = append(c.Nodes, n)
		o.snap.Result.View.Peers = append(o.snap.Result.View.Peers, p)
		o.sessions[p.Name] = wireguard.Session{Endpoint: p.Endpoints[0]}
	}

	o.snap.Inputs.Node = "self"
	o.snap.Inputs.Revision = &revision.Revision{Config: c}
	o.snap.Result.Host.Underlay.Addresses = []netip.Addr{netip.MustParseAddr("192.168.1.10"), netip.MustParseAddr("2001:db8:1::10")}
	o.Prepare(o.snap.Inputs, o.snap.Result)
	return o
}

func (o *observer) run(d time.Duration, lost map[string]float64) {
	o.lost = lost
	for range d / hurriedInterval {
		o.now = o.now.Add(hurriedInterval)
		for len(o.underWay) > 0 && !o.underWay[0].due.After(o.now) {
			e := o.underWay[0]
			o.underWay = o.underWay[1:]
			o.onAnswer(e.from, e.due.Sub(e.sent), e.due)
		}

		todo := o.step(o.sessions, nil, o.now)
		for _, r := range todo.redirects {
			o.sessions[r.key] = wireguard.Session{Endpoint: r.to}
		}
		for _, to := range todo.pings {
			if o.isAnswered(to) {
				o.underWay = append(o.underWay, echo{to, o.now, o.now.Add(o.trip)})
			}
		}

		var texts []string
		for _, p := range o.Problems(o.snap) {
			if !p.WithSeverity().IsAlert() && p.Code != "relay-unreachable" {
				texts = append(texts, p.What)
			}
		}
		o.warnings = slices.Compact(append(o.warnings, strings.Join(texts, "\n")))
	}
}

func (o *observer) isAnswered(to netip.Addr) bool {
	for name, p := range o.peers {
		s, lost := o.sessions[name], o.lost["self"]+o.lost[name]
		switch {
		case to == p.address(name):
			if o.random.Float64() < lost+o.lost[s.Endpoint.String()] || s.Endpoint.Addr().IsMulticast() {
				return false
			}
			o.sessions[name] = wireguard.Session{Endpoint: s.Endpoint, Established: true, Received: s.Received + 1}
			return true
		case to == p.address("vps") || to == p.address(""):
			return o.random.Float64() >= lost+o.lost["vps"]
		}
	}
	return false
}

// expect checks that one warning with a text came once and ended, or none if the text is empty.
func (o *observer) expect(t *testing.T, name, text string) {
	t.Helper()

	w := o.warnings
	cameOnce := len(w) == 3 && strings.Contains(w[1], text) && !strings.Contains(w[1], "\n") && w[2] == ""
	if (text == "" && len(w) > 1) || (text != "" && !cameOnce) {
		t.Errorf("%s: got %q, want %q", name, w, text)
	}
}

//gate:norace It takes about a minute with the race detector.
func TestSustainedLossIsReported(t *testing.T) {
	t.Parallel()
	const far, near = "198.51.100.1:51820", "192.168.1.11:51820"
	type shares = map[string]float64

	for name, c := range map[string]struct {
		lost shares
		want string
	}{
		"own line":           {shares{"vps": 0.1, "far": 0.1}, "this host's line"},
		"own line, 30%":      {shares{"self": 0.3, near: -1}, "this host's line"},
		"peer, 10%":          {shares{"far": 0.1}, "far keeps losing packets, and others do not"},
		"peer, 30%":          {shares{"far": 0.3}, "far keeps losing packets, and others do not"},
		"relayed peer":       {shares{"far": 0.2, far: 1}, "far keeps losing packets, and others do not"},
		"no site to compare": {shares{"vps": 0.2, far: 1}, "vps keeps losing packets; the cause may be at either end"},
		"neighbour":          {shares{"near": 0.1}, "near keeps losing packets"},
		"a better path":      {shares{far: 0.15}, ""},
		"a few losses":       {shares{"self": 0.015}, ""},
		"an outage":          {shares{"self": 1}, ""},
	} {
		for seed := range uint64(4) {
			o := newObserver(seed, "vps 203.0.113.1:51820", "far "+far, "near "+near)
			o.peers["far"].paths.rests = int(seed)

			o.run(2*time.Minute, nil)
			o.run(40*time.Minute, c.lost)
			o.run(15*time.Minute, nil)
			o.expect(t, name, c.want)
		}
	}
}

func TestModerateLossYieldsToCleanRelay(t *testing.T) {
	const far = "198.51.100.1:51820"

	for seed := range uint64(4) {
		o := newObserver(seed, "vps 203.0.113.1:51820", "far "+far)
		minutes := map[pathKind]int{}
		for range 60 {
			o.run(time.Minute, map[string]float64{far: 0.1, "vps": 0.01})
			minutes[o.peers["far"].choice.kind]++
		}

		if o.run(2*time.Minute, nil); minutes[relayed] < 45 || o.peers["far"].choice.kind != direct {
			t.Errorf("minutes on each path: %v; after the repair: %s", minutes, o.peers["far"].choice.kind)
		}
		o.expect(t, "a relay with a few losses", "")
	}
}

func TestJitterOfRelayedPathIsNoLoss(t *testing.T) {
	const far = "198.51.100.1:51820"

	o := newObserver(1, "vps 203.0.113.1:51820", "far "+far)
	o.peers["far"].paths.rests = 1

	for range 900 {
		if o.trip = max(80*time.Millisecond, o.trip-240*time.Millisecond); o.random.IntN(6) == 0 {
			o.trip = 700 * time.Millisecond
		}
		o.run(time.Second, map[string]float64{far: 1})
	}
	o.expect(t, "jitter", "")
}

func TestLANIsSearchedOnlyForLostPrivatePeers(t *testing.T) {
	o := newObserver(1, "vps 203.0.113.1:51820", "public 198.51.100.1:51820", "lost 192.168.1.11:51820", "relayed 192.168.1.12:51820")

	sought := map[string]bool{}
	for range 30 {
		o.run(time.Second, map[string]float64{"public": 1, "lost": 1, "192.168.1.12:51820": 1})
		for name, s := range o.sessions {
			if s.Endpoint == allHosts(ownPort) {
				sought[name] = true
			}
		}
	}

	if len(sought) != 1 || !sought["lost"] {
		t.Errorf("searches for %v", sought)
	}
}

func TestDelaysAndRestartsAreNoLoss(t *testing.T) {
	o := newObserver(1, "vps 203.0.113.1:51820")
	for range 1000 {
		o.trip = min(max(o.trip+time.Duration(o.random.IntN(500)-240)*time.Millisecond, time.Millisecond), 3700*time.Millisecond)
		o.run(time.Second, nil)
	}
	o.expect(t, "a full queue", "")

	o = newObserver(1, "vps 203.0.113.1:51820")
	for range 20 {
		o.run(30*time.Second, nil)
		o.run(8*time.Second, map[string]float64{"vps": 1})
	}
	o.expect(t, "restarts", "")

	o.allowance = func() time.Duration { return time.Second }
	o.run(10*time.Minute, map[string]float64{"self": 0.3})
	o.expect(t, "an overloaded host", "")
}

//gate:norace It runs in one goroutine, and takes long with the race detector.
func TestClosedAdvertisedPortIsReported(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		advertised, other string
		closedFor         time.Duration
		want              string
	}{
		"closed":          {"203.0.113.1:4500", "203.0.113.1:51820", 3 * time.Minute, "advertised endpoint 203.0.113.1:4500"},
		"closed for long": {"203.0.113.1:4500", "203.0.113.1:51820", 2 * time.Hour, "advertised endpoint 203.0.113.1:4500"},
		"a late start":    {"203.0.113.1:4500", "203.0.113.1:51820", time.Minute, ""},
		"the same router": {"203.0.113.99:4500", "203.0.113.99:51820", time.Hour, ""},
		"the LAN":         {"203.0.113.1:4500", "192.168.1.11:51820", time.Hour, ""},
		"another family":  {"203.0.113.1:4500", "[2001:db8::1]:51820", time.Hour, ""},
		"IPv6":            {"[2001:db8::1]:4500", "[2001:db8::1]:51820", time.Hour, ""},
	} {
		for _, node := range []string{"vps", "far"} {
			o := newObserver(1, node+" "+c.advertised+" "+c.other)
			o.run(c.closedFor, map[string]float64{c.advertised: 1})
			o.run(11*time.Minute, nil)
			o.expect(t, name+", "+node, c.want)
		}
	}
}
