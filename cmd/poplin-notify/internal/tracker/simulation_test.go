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

	// omitted is passed on in the feeds. answer, if set, gives the result of the attempts that reach the target.
	omitted []record.AlertID
	answer  func(Batch) error

	requests int
	received []Batch
}

type node struct {
	name      string
	tracker   *Tracker
	published [2]record.Sender // the older one is what the others see
	// side is the part of a partition. A node that is dead does nothing, and one that is blind has no daemon.
	side                        int
	isDead, isBlind, isIsolated bool
	// isRemoved says that the others no longer see a sender on the node.
	isRemoved bool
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
		var err error
		if s.requests++; s.answer != nil {
			err = s.answer(b)
		}
		if n.tracker.Done(b, err, s.now) == Sent {
			s.received = append(s.received, b)
		}
	}
}

func (s *simulation) feed(n *node) notify.Feed {
	f := notify.Feed{Node: n.name, Alerts: slices.Clone(s.alerts), Unheard: s.unheard, Senders: map[string][]record.Sender{}}
	f.Omitted = s.omitted
	isFailing := false
	for _, o := range s.nodes {
		sender := o.published[0]
		sender.Down = o.isDead || o.isBlind || o.side != n.side
		isFailing = isFailing || sender.Failing && !sender.Down
		if o != n && !o.isRemoved {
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
