package tracker

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/overlay/record"
)

// simulation is a cluster of notifiers with one target, in steps of a second. Gossip takes two steps.
type simulation struct {
	t      *testing.T
	now    time.Time
	nodes  []*node
	alerts []notify.Alert
	// unheard is passed on in the feeds. isTargetDown makes all attempts fail.
	unheard      []string
	isTargetDown bool

	received []Batch
}

type node struct {
	name      string
	tracker   *Tracker
	published [2]record.Sender // the older one is what the others see
	// side is the part of a partition. A node that is dead does nothing, and one that is blind has no daemon.
	side                        int
	isDead, isBlind, isIsolated bool
}

func simulate(t *testing.T, names ...string) *simulation {
	s := &simulation{t: t, now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)}
	for _, name := range names {
		s.nodes = append(s.nodes, &node{name: name, tracker: New("ntfy", false, State{}, s.now)})
	}
	s.pass(3 * time.Second)
	return s
}

func five(t *testing.T) *simulation { return simulate(t, "a", "b", "c", "d", "e") }

func (s *simulation) pass(d time.Duration) {
	for range d / time.Second {
		s.now = s.now.Add(time.Second)
		for _, n := range s.nodes {
			if !n.isDead {
				s.step(n)
			}
		}
	}
}

func (s *simulation) step(n *node) {
	if n.isBlind {
		n.tracker.ObserveSilence("host", errors.New("refused"), s.now)
	} else {
		n.published = [2]record.Sender{n.published[1], n.tracker.Sender(s.now)}
		n.tracker.Observe(s.feed(n), s.now)
	}

	if b, found := n.tracker.Next(s.now); found && (s.isTargetDown || n.isIsolated) {
		n.tracker.Done(b, errors.New("refused"), s.now)
	} else if found {
		s.received = append(s.received, b)
		n.tracker.Done(b, nil, s.now)
	}
}

func (s *simulation) feed(n *node) notify.Feed {
	f := notify.Feed{Node: n.name, Alerts: slices.Clone(s.alerts), Unheard: s.unheard, Senders: map[string][]record.Sender{}}
	isFailing := false
	for _, o := range s.nodes {
		sender := o.published[0]
		sender.Down = o.isDead || o.isBlind || o.side != n.side
		isFailing = isFailing || sender.Failing && !sender.Down
		if o != n {
			f.Senders[o.name] = []record.Sender{sender}
		}
	}

	if isFailing {
		f.Alerts = append(f.Alerts, notify.NewAlert("target", "", record.Problem{Code: notify.CodeUndelivered, Subject: "target ntfy"}))
	}
	return f
}

// set makes exactly these alerts active. A name is a topic, with an optional variant after a slash.
func (s *simulation) set(names ...string) {
	s.alerts = nil
	for _, name := range names {
		topic, variant, _ := strings.Cut(name, "/")
		s.alerts = append(s.alerts, notify.NewAlert(topic, variant, record.Problem{Subject: name}))
	}
}

// restart replaces the tracker of a node by one that has only its saved state.
func (s *simulation) restart(n *node) {
	var saved State
	encoded, err := json.Marshal(n.tracker.Saved())
	if err := errors.Join(err, json.Unmarshal(encoded, &saved)); err != nil {
		s.t.Fatal(err)
	}
	n.tracker = New("ntfy", n.tracker.wantsNotices, saved, s.now)
}

// expect passes time, and compares the messages since the last call, such as "a: firing web, resolved db".
func (s *simulation) expect(d time.Duration, want ...string) {
	s.t.Helper()
	s.pass(d)

	var got []string
	for _, b := range s.received {
		var events []string
		for _, e := range b.Events {
			events = append(events, fmt.Sprint(e.State, " ", e.Problem.Subject, map[bool]string{true: " flapping"}[e.Flapping]))
		}
		got = append(got, b.Node+": "+strings.Join(events, ", "))
	}
	if s.received = nil; !slices.Equal(got, want) {
		s.t.Fatalf("messages %q, want %q", got, want)
	}
}

const (
	soon = 20 * time.Second
	long = calm + 2*time.Minute // longer than any timer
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

func TestNodeWithoutAWayOutIsPassedOver(t *testing.T) {
	s := five(t)
	s.nodes[0].isIsolated = true
	s.set("web")
	s.expect(2*time.Minute, "b: firing target ntfy")

	s.set("web", "db")
	s.expect(soon, "b: firing db")

	s.nodes[0].isIsolated = false
	s.expect(long, "a: firing web", "b: resolved target ntfy")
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
