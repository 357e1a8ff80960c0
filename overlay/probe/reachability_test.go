package probe

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

func TestReachability(t *testing.T) {
	start := time.Now()
	// Each ping says whether it was answered, '+' or '-', one second after the last.
	for _, test := range []struct{ pings, want string }{
		{"++-+--+++", "+++++++++"}, // a few lost pings are no failure
		{"+---+", "+++--"},
		{"+---++++++++++++", "+++----------+++"}, // and a few answers no recovery
		{"+---+++++-++++++", "+++-------------"},
	} {
		r := reachability{answered: start, reachable: true}
		got := ""
		for i, ping := range test.pings {
			r.record(ping == '+', start.Add(time.Duration(i)*time.Second))
			got += map[bool]string{true: "+", false: "-"}[r.reachable]
		}
		if got != test.want {
			t.Errorf("%s: got %s, want %s", test.pings, got, test.want)
		}
	}
	// A peer that is suspected from the start is reachable after its first answer.
	r := reachability{answered: start}
	if r.record(true, start); !r.reachable {
		t.Error("not reachable after the first answer")
	}
}

// TestBrokenPath has one ping per second: + is answered, - is lost, and ? is lost while gossip
// has lost the peer, too. The result is s for silent, B for silent and broken, b for broken.
func TestBrokenPath(t *testing.T) {
	for pings, want := range map[string]string{
		"-------+":           ".....BB.", // a peer that starts is used at its first answer
		"+------+++++++++++": ".....BBbbbbbbbbb..",
		"+--+--+--+":         "..........",
		"+--?????-++":        "...........",
		"+--?????---":        "..........B",
	} {
		start := time.Now()
		r, got := reachability{answered: start, reachable: true}, ""
		for i, ping := range pings {
			now := start.Add(time.Duration(i) * time.Second)
			r.record(ping == '+', now)
			r.judge(ping == '+', ping == '?', now)
			got += map[[2]bool]string{{}: ".", {true}: "s", {true, true}: "B", {false, true}: "b"}[[2]bool{r.silent, r.broken}]
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", pings, got, want)
		}
	}
}

// TestPingSchedule checks that the prober sleeps until the next ping is due, and that a loss or a new target ends its sleep.
func TestPingSchedule(t *testing.T) {
	p, start := New(Options{}), time.Now()
	p.sockets[0] = &socket{}
	a, b := Target{Node: "a", Address: netip.MustParseAddr("192.0.2.1")}, Target{Node: "b", Address: netip.MustParseAddr("192.0.2.2")}

	want := func(at time.Duration, target Target, pause time.Duration) {
		t.Helper()
		if got, gotPause := p.nextPing(start.Add(at)); got != target || gotPause != pause {
			t.Fatalf("at %v: pings %q and sleeps for %v, want %q and %v", at, got.Node, gotPause, target.Node, pause)
		}
	}
	wantReplan := func() {
		t.Helper()
		select {
		case <-p.replan:
		default:
			t.Fatal("the prober sleeps on")
		}
	}

	want(0, Target{}, probeInterval)

	p.SetTargets([]Target{a, b})
	wantReplan()
	want(0, a, pingPause)
	want(pingPause, b, pingInterval-pingPause)
	want(pingInterval, a, pingPause)
	want(pingInterval+pingPause, b, pingInterval-pingPause)

	const lostAfter = maxAttempts * pingTimeout
	p.recordPing(a, false)
	wantReplan()
	want(pingInterval+lostAfter, Target{}, suspectInterval-lostAfter)
	want(pingInterval+suspectInterval, a, targetInterval)
}

func TestReportedPeerIsBrokenUntilItAnswers(t *testing.T) {
	changes := 0
	p := New(Options{Changed: func() { changes++ }})
	p.sockets[0] = &socket{}
	a := Target{Node: "a", Address: netip.MustParseAddr("192.0.2.1")}

	want := func(when string, nodes ...string) {
		t.Helper()
		if got := p.Broken(); !slices.Equal(got, nodes) {
			t.Errorf("%s: broken are %v, want %v", when, got, nodes)
		}
	}

	p.SetReported([]string{"a", "untested"})
	want("in the first round", "a", "untested")

	p.SetTargets([]Target{a})
	p.recordPing(a, false)
	want("after a loss", "a")

	p.recordPing(a, true)
	want("after an answer")
	if changes != 1 {
		t.Errorf("%d changes were announced", changes)
	}
}

// TestTCPAccompaniesLostPings has a peer that answers no ping. It answers TCP at + and not at -. The result is T for a try.
func TestTCPAccompaniesLostPings(t *testing.T) {
	const answers, want = "+++------------++++++++", ".TTTTTTT..T....TTTTTTTT"

	p, got := New(Options{}), ""
	a := Target{Node: "a", RefusedPort: 8286}
	p.SetTargets([]Target{a})

	for _, answer := range answers {
		tries := p.shouldConnect(a)
		p.recordMissedPing(a, tries, tries && answer == '+')
		got += map[bool]string{true: "T", false: "."}[tries]
	}
	if got != want || len(p.IgnoringPings()) != 1 {
		t.Errorf("got %s, want %s; ignoring pings: %v", got, want, p.IgnoringPings())
	}
}

func TestTCPGoesOnAfterLateAnswers(t *testing.T) {
	p := New(Options{})
	a := Target{Node: "a", RefusedPort: 8286}
	p.SetTargets([]Target{a})

	for i := range 2 * maxMissedTries {
		p.recordMissedPing(a, true, false)
		p.peers["a"].recordLate(time.Now(), time.Now())

		if !p.shouldConnect(a) {
			t.Fatalf("no try after %d late answers", i+1)
		}
	}
}
