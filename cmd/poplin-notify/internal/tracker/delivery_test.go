package tracker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
	"github.com/poplin-net/poplin/overlay/record"
)

// fail makes the attempts fail that match.
func (s *simulation) fail(f attempt.Failure, matches func(Batch) bool) {
	f.Cause = "the cause"
	s.answer = func(b Batch) error {
		if matches(b) {
			return &f
		}
		return nil
	}
}

func always(Batch) bool { return true }

func TestRefusedMessageIsShortened(t *testing.T) {
	for kind, limit := range map[attempt.Kind]time.Duration{attempt.Refused: soon, attempt.Failed: time.Minute} {
		for _, form := range []Form{Headlines, Counts} {
			s := five(t)
			s.fail(attempt.Failure{Kind: kind}, func(b Batch) bool { return len(b.Events) > 1 && b.Form < form })
			s.set("web", "db")
			s.pass(limit)
			s.set("web", "db", "node")
			s.pass(soon)

			got := s.received
			s.expect(long, "a: firing web, firing db", "a: firing node")
			if got[0].Form != form || got[1].Form != Full {
				t.Errorf("forms %d and %d, want %d and the full one", got[0].Form, got[1].Form, form)
			}
		}
	}
}

func TestShorterFormWaitsForARateLimit(t *testing.T) {
	s := simulate(t, "a")
	var free time.Time
	s.answer = func(b Batch) error {
		if s.now.Before(free) {
			return &attempt.Failure{Kind: attempt.Limited, RetryAfter: free.Sub(s.now)}
		}
		if free = s.now.Add(10 * time.Second); b.Form == Full {
			return &attempt.Failure{Kind: attempt.Refused}
		}
		return nil
	}

	s.set("web")
	s.expect(2*soon, "a: firing web")
}

func TestRefusedMessageIsGivenUp(t *testing.T) {
	s := simulate(t, "a")
	s.fail(attempt.Failure{Kind: attempt.Refused}, func(b Batch) bool { return b.Events[0].Problem.Subject == "bad" })
	s.set("bad")
	s.expect(2 * time.Minute)
	s.restart(s.nodes[0])
	if a := s.nodes[0].tracker; !a.Sender(s.now).Failing || a.Failure() != "the cause" {
		t.Error("status does not learn of the refusal")
	}

	s.set("bad", "web")
	s.expect(soon, "a: firing web")
	s.expect(soon)

	s.requests = 0
	s.expect(2 * lastProbe)
	s.set("bad")
	s.pass(soon)
	if s.requests != 1 || s.received[0].GivenUp != 1 {
		t.Errorf("%d requests, want one that counts the lost event: %+v", s.requests, s.received)
	}
}

func TestWrongTokenLosesNoStandingAlert(t *testing.T) {
	for _, kind := range []attempt.Kind{attempt.Refused, attempt.Failed} {
		s := simulate(t, "a")
		s.fail(attempt.Failure{Kind: kind}, always)
		s.set("web")
		s.expect(5 * time.Hour)

		s.answer = nil
		s.restart(s.nodes[0])
		s.nodes[0].tracker.RetryNow()
		s.expect(time.Second, "a: firing web")
		s.expect(long)
	}
}

func TestRefusedProblemDoesNotFollowItsEnd(t *testing.T) {
	s := simulate(t, "a")
	s.fail(attempt.Failure{Kind: attempt.Refused}, always)
	s.set("web", "db")
	s.expect(time.Hour)

	s.answer = nil
	s.set("db")
	s.expect(long, "a: resolved web", "a: firing db")
}

func TestRetriesStayWithinTheQuota(t *testing.T) {
	for _, kind := range []attempt.Kind{attempt.Failed, attempt.Limited, attempt.Refused} {
		s := simulate(t, "a", "b", "c")
		s.fail(attempt.Failure{Kind: kind}, always)
		s.set("web")
		for range 24 * 12 {
			s.pass(5 * time.Minute)
			s.restart(s.nodes[0])
		}

		if t.Logf("kind %d: %d requests", kind, s.requests); s.requests > 175 {
			t.Error("too little is left of 250 requests a day")
		}
	}
}

func TestRecoveredTargetGetsItsMessageSoon(t *testing.T) {
	for kind, down := range map[attempt.Kind]time.Duration{attempt.Failed: time.Minute, attempt.Unreachable: 5 * time.Hour} {
		s := simulate(t, "a")
		s.fail(attempt.Failure{Kind: kind}, always)
		s.set("web")
		s.expect(down)
		s.answer = nil
		s.expect(soon, "a: firing web")
	}
}

func TestNewAlertEndsAPause(t *testing.T) {
	s := simulate(t, "a")
	s.fail(attempt.Failure{}, always)
	s.set("web")
	s.expect(5 * time.Hour)

	s.answer = nil
	s.set("web", "db")
	s.expect(soon, "a: firing web", "a: firing db")
}

func TestRetryAfterOutlastsRestartsAndNewAlerts(t *testing.T) {
	for _, kind := range []attempt.Kind{attempt.Limited, attempt.Failed} {
		s := simulate(t, "a")
		s.fail(attempt.Failure{Kind: kind, RetryAfter: time.Hour}, always)
		s.set("web")
		s.expect(soon)

		s.answer = nil
		s.restart(s.nodes[0])
		s.set("web", "db")
		s.expect(time.Hour - soon)
		s.expect(soon, "a: firing web", "a: firing db")
	}
}

func TestMissedRecipientDelaysNoOther(t *testing.T) {
	s := simulate(t, "a")
	s.fail(attempt.Failure{Kind: attempt.Partial, Missed: []int{1}}, always)
	s.set("web")
	s.expect(time.Hour, "a: firing web")
	if !s.nodes[0].tracker.MissesRecipients(s.now) {
		t.Error("status does not learn of the recipient")
	}

	s.answer = nil
	s.restart(s.nodes[0])
	s.set()
	s.expect(soon, "a: resolved web")

	s.pass(time.Hour)
	late := s.received
	s.expect(lastProbe, "a: firing web, resolved web")
	if !slices.Equal(late[0].Recipients, []int{1}) {
		t.Errorf("recipients %v", late[0].Recipients)
	}
}

func TestDeadRecipientDelaysNoRetryForAnother(t *testing.T) {
	for _, dead := range []time.Duration{5 * time.Hour, maxMissed - 2*time.Minute} {
		s := simulate(t, "a")
		s.fail(attempt.Failure{Kind: attempt.Partial, Missed: []int{2}}, always)
		s.set("old")
		s.pass(dead)

		// Recipient 1 defers the next alert for five minutes.
		s.fail(attempt.Failure{Kind: attempt.Partial, Missed: []int{1, 2}}, always)
		s.set("old", "new")
		s.pass(5 * time.Minute)

		hasArrived := false
		s.answer = func(b Batch) error {
			hasArrived = hasArrived || (slices.Contains(b.Recipients, 1) && b.Events[len(b.Events)-1].Problem.Subject == "new")
			return &attempt.Failure{Kind: attempt.Partial, Missed: []int{2}}
		}
		if s.pass(6 * time.Minute); !hasArrived {
			t.Errorf("beside a recipient that has been dead for %v, the alert has not arrived", dead)
		}
	}
}

func TestAllNotifiersLearnThatTheTargetFails(t *testing.T) {
	for _, kind := range []attempt.Kind{attempt.Failed, attempt.Unreachable, attempt.Limited, attempt.Refused} {
		s := simulate(t, "a", "b", "c")
		check := func(d time.Duration, want bool) {
			s.pass(d)
			for _, n := range s.nodes {
				if n.tracker.Works(s.now) != want {
					t.Fatalf("kind %d at %s: Works of %s is %t", kind, s.now, n.name, !want)
				}
			}
		}

		s.fail(attempt.Failure{Kind: kind}, always)
		s.set("web")
		check(time.Minute, true)
		for range 10 {
			check(2*time.Minute, false)
		}

		s.answer = nil
		check(time.Hour, true)
	}
}

func TestNoticeIsAMessageOfItsOwn(t *testing.T) {
	s := simulate(t, "a")
	s.nodes[0].tracker.wantsNotices = true
	deploy := func(i int) {
		s.set(fmt.Sprint("web/", i), fmt.Sprint("deployed/", i))
		s.alerts[1].Notice = true
		s.pass(soon)
	}
	deploy(0)
	s.expect(0, "a: notice deployed/0", "a: firing web/0")

	s.isTargetDown = true
	for i := range maxBacklog + 1 {
		deploy(i + 1)
	}
	s.isTargetDown = false
	s.pass(long)

	if len(s.received) != 2 || slices.ContainsFunc(s.received[1].Events, func(e Event) bool { return e.State != Firing }) {
		t.Errorf("the backlog arrived as %+v", s.received)
	}
}

func TestAnyLastNotifierTellsOfItsDaemon(t *testing.T) {
	for i := range 5 {
		s := five(t)
		last := s.nodes[i]
		for _, n := range s.nodes {
			n.isDead = n != last
		}

		last.isBlind = true
		s.restart(last)
		s.expect(21*time.Minute, last.name+": firing node "+last.name)
	}
}

func TestShortAbsenceDoesNotDelayAnAlert(t *testing.T) {
	for absence, want := range map[time.Duration][]string{2 * time.Second: {"a: firing web"}, 5 * time.Second: nil} {
		s := five(t)
		s.set("web")
		s.expect(10 * time.Second)
		s.set()
		s.expect(absence)
		s.set("web")
		s.expect(10*time.Second, want...)
	}
}

func TestOmittedAlertStaysOpen(t *testing.T) {
	s := five(t)
	s.set("web")
	s.expect(soon, "a: firing web")

	s.omitted = []record.AlertID{s.alerts[0].ID}
	s.set()
	s.expect(long)
	s.nodes[0].isDead = true
	s.expect(long)

	s.omitted = nil
	s.expect(soon, "b: resolved web")
}

func TestEndNamesNoUnheardNode(t *testing.T) {
	s := simulate(t, "a")
	s.set("disk")
	s.alerts[0].Nodes = []string{"x", "y"}
	s.expect(soon, "a: firing disk")

	s.unheard = []string{"x"}
	s.set()
	s.pass(soon)
	if got := s.received[0].Events[0].Nodes; !slices.Equal(got, []string{"y"}) {
		t.Errorf("resolved on %q", got)
	}
}
