package probe

import (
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
		"-------+":           ".....ss.",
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
