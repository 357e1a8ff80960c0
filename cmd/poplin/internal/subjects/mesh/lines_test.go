package mesh

import (
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
)

// settled returns a mesh that works, and its first site.
func settled(t *testing.T, relays int) (*internet, *site) {
	w := newInternet(relays)
	if w.run(20 * time.Second); !w.works() {
		t.Fatal("the mesh does not start")
	}
	return w, w.sites[0]
}

func TestLateNATIsLeftByAnotherPort(t *testing.T) {
	w, home := settled(t, 1)
	home.unreachable[w.relays[0].Endpoints[1]] = true

	home.lacksNAT = true
	w.run(3 * time.Second)
	home.lacksNAT = false

	if outage := w.run(time.Minute); outage > 15*time.Second {
		t.Errorf("cut off for %v", outage)
	}
	if outage := w.run(10 * time.Minute); outage > 0 || home.flowTo("vps-0").public != ownPort {
		t.Errorf("later: cut off for %v, and calls from port %d", outage, home.flowTo("vps-0").public)
	}
}

func TestLastingFaultCostsFewShortTries(t *testing.T) {
	t.Parallel()
	for name, cause := range map[string]func(*internet, *site){
		"blocked port": func(_ *internet, s *site) { s.blocksPort = true },
		"only IPv6":    func(w *internet, s *site) { s.unreachable[w.relays[0].Endpoints[0]] = true },
	} {
		w, home := settled(t, 1)
		cause(w, home)

		if first, later := w.run(time.Minute), w.run(30*time.Minute); first > 15*time.Second || later > time.Second {
			t.Errorf("%s: cut off for %v, and later for %v", name, first, later)
		}

		home.blocksPort = false
		clear(home.unreachable)
		if w.run(time.Hour); home.flowTo("vps-0") != (flow{public: ownPort, to: w.relays[0].Endpoints[0]}) {
			t.Errorf("%s: still calls %v after the fault", name, home.flowTo("vps-0"))
		}
	}
}

func TestRelayThatForwardsOnlyPingsIsLeft(t *testing.T) {
	for _, senders := range [][]int{{0}, {1}, {0, 1}} {
		w, home := settled(t, 2)
		drop := func(relay string) {
			for _, i := range senders {
				w.sites[i].onlyPings[relay] = true
			}
		}

		drop(w.carrier(home, w.sites[1]))
		if outage := w.run(time.Minute); outage > 10*time.Second || len(home.carriageProblems()) > 0 {
			t.Errorf("%v: cut off for %v: %v", senders, outage, home.carriageProblems())
		}

		drop(w.carrier(home, w.sites[1]))
		w.run(20 * time.Second)
		for _, s := range w.sites {
			if got := s.carriageProblems(); len(got) != 1 || !got[0].WithSeverity().Critical ||
				!strings.Contains(got[0].What, "through vps-0, vps-1") {
				t.Errorf("%v: without a relay that works, %s says %v", senders, s.name, got)
			}
		}
	}
}

func TestOverloadedNodePingsLessAndWaitsLonger(t *testing.T) {
	w, home := settled(t, 1)
	home.allowance = func() time.Duration { return 10 * time.Second }
	home.lacksNAT = true
	home.pings = 0

	if w.run(5 * time.Second); home.peers["vps-0"].choice.kind != direct {
		t.Error("it gives up a path while the answer may wait in its own queue")
	}
	if w.run(5 * time.Second); home.pings > 8 {
		t.Errorf("%d pings for four paths in ten seconds", home.pings)
	}
	if w.run(time.Minute); !w.works() {
		t.Error("it never finds another way")
	}
}

//gate:norace It runs in one goroutine, and takes long with the race detector.
func TestTrafficWorksOrStatusSaysSo(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := newInternet(rapid.IntRange(1, 3).Draw(t, "relays"))

		for range 8 {
			for range rapid.IntRange(1, 3).Draw(t, "changes") {
				w.run(time.Duration(rapid.IntRange(0, 40).Draw(t, "ticks")) * hurriedInterval)
				s, relay := w.sites[rapid.IntRange(0, 1).Draw(t, "site")], w.relays[rapid.IntRange(0, len(w.relays)-1).Draw(t, "relay")]

				switch kind := rapid.IntRange(0, 4).Draw(t, "kind"); kind {
				case 0, 1:
					s.unreachable[relay.Endpoints[kind]] = !s.unreachable[relay.Endpoints[kind]]
				case 2:
					s.onlyPings[relay.Name] = !s.onlyPings[relay.Name]
				case 3:
					s.lacksNAT = !s.lacksNAT
				case 4:
					s.blocksPort = !s.blocksPort
				}
			}

			w.run(30 * time.Second)
			outage := w.run(5 * time.Second)
			if w.hasPath() && outage > time.Second {
				t.Fatalf("cut off for %v, although a path has existed for 30 s", outage)
			}

			for i, s := range w.sites {
				if path := s.peers[w.sites[1-i].name].describe(); (path.Kind == "none") == w.hasPath() {
					t.Fatalf("%s shows %v; a path exists: %t", s.name, path, w.hasPath())
				}
			}
		}
	})
}

func TestPathOverIPv6GetsSmallerPackets(t *testing.T) {
	w, home := settled(t, 2)
	home.unreachable[w.relays[0].Endpoints[0]] = true
	w.run(time.Minute)

	var in round.Inputs
	if home.AddPaths(&in); len(in.PathMTUs) != 1 || in.PathMTUs["vps-0"] != 1408 {
		t.Error(in.PathMTUs)
	}
}

func TestManyEndpointsDelayLittle(t *testing.T) {
	for outage := 3 * time.Second; outage < time.Minute; outage += 2 * time.Second {
		w, home := settled(t, 1)
		endpoints := []netip.AddrPort{w.relays[0].Endpoints[0]}
		for i := range byte(7) {
			endpoints = append(endpoints, netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 168, 7, i}), ownPort))
			home.unreachable[endpoints[i+1]] = true
		}
		home.peers["vps-0"].calls.setEndpoints(endpoints, true)

		home.lacksNAT = true
		w.run(outage)
		home.lacksNAT = false

		if more := w.run(time.Minute); more > 20*time.Second {
			t.Errorf("after %v without NAT, cut off for %v more", outage, more)
		}
	}
}

func TestCallsToDeadRelaySpareItsNeighbour(t *testing.T) {
	w, home := settled(t, 2)
	home.blocksPort = true
	w.run(5 * time.Minute)

	home.peers["vps-1"].calls.setEndpoints([]netip.AddrPort{w.relays[1].Endpoints[0], w.relays[0].Endpoints[0]}, true)
	w.relays = w.relays[:1]

	before := home.flowTo("vps-0")
	if w.run(time.Minute); home.flowTo("vps-0") != before || !w.works() {
		t.Errorf("the flow %v has become %v", before, home.flowTo("vps-0"))
	}
}

func TestGapsDoNotRedeemRelay(t *testing.T) {
	for _, relays := range []int{1, 2} {
		w, home := settled(t, relays)
		home.onlyPings["vps-0"] = true
		w.sites[1].onlyPings["vps-0"] = true
		w.run(30 * time.Second)

		last := w.relays[relays-1].Endpoints[0]
		home.unreachable[last] = true
		w.run(3 * time.Second)
		home.unreachable[last] = false
		w.run(3 * time.Second)

		if path := home.peers["office"].describe(); w.works() != (relays == 2) || (path.Kind == "none") == w.works() {
			t.Errorf("%d relays: works: %t, status shows %v", relays, w.works(), path)
		}
	}
}

func TestRelayThatStartsLaterSeesTheOwnPort(t *testing.T) {
	w := newInternet(1)
	home, at := w.sites[0], w.relays[0].Endpoints[0]
	home.peers["vps-0"].calls.setEndpoints([]netip.AddrPort{at}, true)

	home.unreachable[at] = true
	w.run(5 * time.Second)
	home.unreachable[at] = false

	if w.run(10 * time.Second); !w.works() || home.flowTo("vps-0").public != ownPort {
		t.Errorf("works: %t, from port %d", w.works(), home.flowTo("vps-0").public)
	}
}

func TestLargeMeshPingsLess(t *testing.T) {
	w, home := settled(t, 2)
	count := func() int {
		home.pings = 0
		if outage := w.run(time.Minute); outage > 0 {
			t.Errorf("cut off for %v", outage)
		}
		return home.pings
	}

	small := count()
	for i, s := range w.sites {
		s.peers[w.sites[1-i].name].paths.rests = restsAmong(29)
	}
	if large := count(); small-large < 110 {
		t.Errorf("%d pings in a minute, and %d in a small mesh", large, small)
	}

	home.onlyPings[w.carrier(home, w.sites[1])] = true
	if outage := w.run(time.Minute); outage > 20*time.Second {
		t.Errorf("a relay that forwards only pings cuts it off for %v", outage)
	}
}

func TestLargeMeshSurvivesLossOfRelay(t *testing.T) {
	w, home := settled(t, 2)
	for i, s := range w.sites {
		s.peers[w.sites[1-i].name].paths.rests = restsAmong(29)
	}
	w.run(time.Minute)

	for _, at := range w.relays[home.peers["office"].choice.relay].Endpoints {
		home.unreachable[at] = true
	}
	if outage := w.run(time.Minute); outage == 0 || outage > 7*time.Second {
		t.Errorf("cut off for %v", outage)
	}
}

func TestLargeMeshBacksOffFromSlowRelay(t *testing.T) {
	w, home := settled(t, 1)
	home.onAnswer(home.peers["vps-0"].address("vps-0"), 2*time.Second, w.now)
	_, small := home.slack(w.now)

	for i := range 27 {
		home.peers[strconv.Itoa(i)] = &peer{}
	}
	apart, large := home.slack(w.now)
	_, later := home.slack(w.now.Add(time.Minute))

	if small != 0 || apart != 0 || large < 4*time.Second || later != 0 {
		t.Errorf("small mesh: %v; large one: %v, %v on direct paths, and %v when the relay is dead", small, large, apart, later)
	}
}
