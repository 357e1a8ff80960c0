package tracker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/notify"
)

func TestOneMessageAndOneAtTheEnd(t *testing.T) {
	s := five(t)
	s.expect(long)

	s.set("web")
	s.expect(soon, "a: firing web")
	s.expect(long)

	s.set()
	s.expect(soon, "a: resolved web")
	s.expect(long)
}

func TestShortTroubleIsSilent(t *testing.T) {
	s := five(t)
	for range 5 {
		s.set("web")
		s.expect(10 * time.Second)
		s.set()
		s.expect(time.Minute)
	}
	s.expect(long)
}

func TestEffectsJoinTheirCause(t *testing.T) {
	s := five(t)
	s.set("node")
	s.pass(5 * time.Second)
	s.set("node", "web", "route")
	s.expect(time.Minute, "a: firing node, firing web, firing route")

	s.set("web")
	s.pass(5 * time.Second)
	s.set()
	s.expect(time.Minute, "a: resolved node, resolved web, resolved route")
}

func TestAnotherNodeTakesOver(t *testing.T) {
	s := five(t)
	s.set("web")
	s.expect(soon, "a: firing web")

	s.nodes[0].isDead = true
	s.set("web", "node")
	s.expect(soon, "b: firing node")

	s.set("node")
	s.expect(soon, "b: resolved web")
	s.expect(time.Minute)

	// What the dead node has published stays, and must not hide a new failure.
	s.set("node", "web")
	s.expect(soon, "b: firing web")

	s.nodes[0].isDead = false
	s.restart(s.nodes[0])
	s.set("web")
	s.expect(long, "b: resolved node")
	s.set()
	s.expect(long, "a: resolved web")
}

func TestWhatADeadNodeHasQueuedIsTold(t *testing.T) {
	s := five(t)
	s.set("db")
	s.expect(soon, "a: firing db")

	s.isTargetDown = true
	s.set("web")
	s.expect(soon)

	s.nodes[0].isDead, s.isTargetDown = true, false
	s.expect(long, "b: resolved db, firing web")
}

func TestRollingRestartsRepeatNothing(t *testing.T) {
	for _, pause := range []time.Duration{2 * time.Second, time.Minute} {
		s := five(t)
		s.set("web")
		s.expect(soon, "a: firing web")

		for _, n := range s.nodes {
			n.isDead = true
			s.expect(pause)
			s.restart(n)
			n.isDead = false
			s.expect(3 * time.Second)
		}

		s.set()
		s.expect(long, "a: resolved web")
	}
}

func TestPartition(t *testing.T) {
	s := five(t)
	s.nodes[3].side, s.nodes[4].side = 1, 1
	s.set("web")
	s.expect(time.Minute, "a: firing web", "d: firing web")

	s.nodes[3].side, s.nodes[4].side = 0, 0
	s.expect(time.Minute)
	s.set()
	s.expect(long, "a: resolved web")
}

func TestFlappingIsSummedUp(t *testing.T) {
	s := five(t)
	for range 30 {
		s.set("web")
		s.pass(30 * time.Second)
		s.set()
		s.pass(30 * time.Second)
	}
	s.expect(0, "a: firing web", "a: resolved web", "a: firing web", "a: resolved web", "a: firing web flapping")
	s.expect(long, "a: resolved web flapping")

	s.set("web")
	s.expect(soon, "a: firing web")
}

func TestShortFlapsAddUp(t *testing.T) {
	s := five(t)
	for range 30 {
		s.set("web")
		s.pass(8 * time.Second)
		s.set()
		s.pass(time.Minute)
	}
	s.expect(long, "a: firing web flapping", "a: resolved web flapping")
}

func TestStormIsPaced(t *testing.T) {
	s := simulate(t, "a")
	for i := range 200 {
		s.set(fmt.Sprint("web-", i))
		s.pass(18 * time.Second)
	}
	s.set()
	s.pass(5 * time.Minute)

	events := 0
	for _, b := range s.received {
		events += len(b.Events)
	}
	if most := burst + 62; len(s.received) > most || events != 400 {
		t.Errorf("%d events in %d messages, want 400 in at most %d", events, len(s.received), most)
	}
}

func TestTargetGetsItsMessagesLater(t *testing.T) {
	s := five(t)
	s.isTargetDown = true
	s.set("web")
	s.expect(time.Minute)
	s.restart(s.nodes[0])
	s.set()
	s.expect(long)

	s.isTargetDown = false
	s.pass(long)

	// The news of the outage itself gets through if another node tries it before the first one tries again.
	s.received = slices.DeleteFunc(s.received, func(b Batch) bool { return b.Events[0].Problem.Code == notify.CodeUndelivered })
	s.expect(0, "a: firing web", "a: resolved web")
}

func TestQueueIsBounded(t *testing.T) {
	s := simulate(t, "a")
	s.isTargetDown = true
	for i := range maxQueued / 50 {
		var names []string
		for j := range 50 {
			names = append(names, fmt.Sprint("web-", 50*i+j))
		}
		s.set(names...)
		s.pass(18 * time.Second)
	}
	s.set()
	s.pass(time.Minute)

	s.isTargetDown = false
	s.pass(long)
	if len(s.received) != 1 || len(s.received[0].Events) != maxQueued || s.received[0].Dropped != maxQueued {
		t.Fatalf("got %d messages", len(s.received))
	}
	if last := s.received[0].Events[maxQueued-1]; last.State != Resolved || last.Problem.Subject != "web-499" {
		t.Errorf("the newest event is %+v", last)
	}
}

func TestNextRevisionReplacesTheAlert(t *testing.T) {
	s := five(t)
	s.set("revision/1")
	s.expect(soon, "a: firing revision/1")
	s.set("revision/2")
	s.expect(time.Minute, "a: firing revision/2")

	s.set("revision/3")
	s.pass(5 * time.Second)
	s.set()
	s.expect(long, "a: resolved revision/2")
}

func TestAlertOfAnUnheardNodeStaysOpen(t *testing.T) {
	s := five(t)
	s.set("disk")
	s.alerts[0].Nodes = []string{"x"}
	s.expect(soon, "a: firing disk")

	s.alerts, s.unheard = nil, []string{"x"}
	s.expect(long)
	s.unheard = nil
	s.expect(soon, "a: resolved disk")
}

func TestEndNamesAllNodes(t *testing.T) {
	s := simulate(t, "a")
	s.set("revision")
	for _, nodes := range [][]string{{"x", "y"}, {"y", "z"}, {"z"}} {
		s.alerts[0].Nodes = nodes
		s.pass(soon)
	}
	s.set()
	s.pass(soon)

	if got := s.received[len(s.received)-1].Events[0]; got.State != Resolved || !slices.Equal(got.Nodes, []string{"x", "y", "z"}) {
		t.Errorf("got %+v", got)
	}
}

func TestRebootHasTime(t *testing.T) {
	s := five(t)
	s.set("node")
	s.alerts[0].Planned = true
	s.expect(2 * time.Minute)
	s.expect(2*time.Minute, "a: firing node")
}

func TestNoticesOnlyOnRequest(t *testing.T) {
	s := five(t)
	deploy := func(revision string) {
		s.set("deployed/" + revision)
		s.alerts[0].Notice = true
	}
	deploy("1")
	s.expect(long)

	for _, n := range s.nodes {
		n.tracker.wantsNotices = true
	}
	for _, revision := range []string{"2", "3", "2", "3", "2"} {
		deploy(revision)
		s.expect(soon, "a: notice deployed/"+revision)

		// A node restarts.
		s.set()
		s.expect(time.Minute)
		deploy(revision)
		s.expect(time.Minute)
	}
}

func TestOwnDaemon(t *testing.T) {
	s := simulate(t, "a")
	s.set("web")
	s.expect(soon, "a: firing web")
	s.nodes[0].isBlind = true
	s.expect(soon)
	s.expect(long, "a: firing node a")
	s.nodes[0].isBlind = false
	s.expect(long, "a: resolved node a")

	s = five(t)
	for _, n := range s.nodes {
		n.isBlind = true
	}
	s.expect(5 * time.Minute)
	s.expect(long, "a: firing node a")
}

func TestOwnDaemonWasAwayOnce(t *testing.T) {
	s := simulate(t, "a", "b")
	for _, n := range s.nodes {
		n.isBlind = true
		s.expect(2 * time.Minute)
		n.isBlind = false
		s.expect(long)
	}
}

func TestSenderIsRemoved(t *testing.T) {
	s := simulate(t, "a", "b", "c")
	s.set("web", "db")
	s.expect(soon, "a: firing web, firing db")

	s.nodes[0].isDead, s.nodes[0].isRemoved = true, true
	s.set("web")
	s.expect(2*time.Minute, "b: resolved db")
	s.set()
	s.expect(long, "b: resolved web")
}

func TestHeirEndsTheAlertOfANodeThatWasLongUnheard(t *testing.T) {
	s := simulate(t, "a", "b")
	s.set("disk")
	s.alerts[0].Nodes = []string{"x"}
	s.expect(soon, "a: firing disk")

	s.alerts, s.unheard = nil, []string{"x"}
	s.expect(long)
	s.nodes[0].isDead = true
	s.expect(time.Minute)
	s.unheard = nil
	s.expect(soon, "b: resolved disk")
}

func TestOlderAlertReplacesNothing(t *testing.T) {
	s := simulate(t, "a")
	s.set("revision/1")
	s.expect(soon, "a: firing revision/1")
	s.set("revision/1", "revision/2")
	s.expect(soon, "a: firing revision/2")

	s.set("revision/1")
	s.expect(soon, "a: resolved revision/2")
}

func TestRestartDoesNotEndAnOutage(t *testing.T) {
	s := simulate(t, "a", "b")
	s.nodes[0].isIsolated = true
	s.set("web")
	s.expect(3*time.Minute, "b: firing target ntfy", "b: firing web")

	s.restart(s.nodes[0])
	s.expect(5 * time.Minute)
}

// A daemon that has no documents, or cannot finish a round, knows neither the Services nor the other nodes.
func TestNodeThatIsNotReadyResolvesNothing(t *testing.T) {
	s := simulate(t, "a")
	s.set("web")
	s.expect(soon, "a: firing web")

	s.unheard = []string{"a"}
	s.set("update-failed")
	s.expect(time.Hour, "a: firing update-failed")

	s.unheard = nil
	s.set()
	s.expect(soon, "a: resolved web, resolved update-failed")
}
