package tracker

import (
	"testing"
	"time"
)

// afterAnInheritedEnd returns a cluster in which a is dead, and b has told the end of a's alert.
func afterAnInheritedEnd(t *testing.T) *simulation {
	s := five(t)
	s.set("web")
	s.expect(soon, "a: firing web")

	s.nodes[0].isDead = true
	s.set()
	s.expect(2*soon, "b: resolved web")
	return s
}

func TestReturningSenderHidesNoNewFailure(t *testing.T) {
	s := afterAnInheritedEnd(t)
	s.expect(2 * calm)

	// The node believes that its message is still the last one.
	s.nodes[0].isDead = false
	s.restart(s.nodes[0])
	s.pass(5 * time.Second)
	s.set("web")
	s.expect(long, "b: firing web")

	s.set()
	s.expect(long, "a: resolved web")
}

// The peers of a daemon that returns without its notifier see its old record for a moment.
func TestEndIsNotInheritedTwice(t *testing.T) {
	s := afterAnInheritedEnd(t)

	s.nodes[0].isDead = false
	s.pass(time.Second)
	s.nodes[0].isDead, s.nodes[0].isRemoved = true, true
	s.expect(long)
}

func TestSenderFailsTwice(t *testing.T) {
	s := five(t)
	s.set("web")
	s.expect(soon, "a: firing web")

	for _, isDead := range []bool{true, false, true} {
		s.nodes[0].isDead = isDead
		s.expect(time.Minute)
	}

	s.set()
	s.expect(long, "b: resolved web")
}

func TestNodeWithoutAWayOutIsPassedOver(t *testing.T) {
	s := five(t)
	s.set("disk")
	s.expect(soon, "a: firing disk")

	s.nodes[0].isIsolated = true
	s.set("web")
	s.expect(3*time.Minute, "b: firing target ntfy", "b: resolved disk, firing web")

	s.set("web", "db")
	s.expect(long, "b: firing db")

	s.nodes[0].isIsolated = false
	s.expect(long, "a: resolved disk, firing web", "b: resolved target ntfy")
	s.set("db")
	s.expect(long, "a: resolved web")
}

func TestLateMessageIsFollowedByItsEnd(t *testing.T) {
	s := simulate(t, "a", "b")
	s.nodes[0].isDead, s.nodes[1].isIsolated = true, true
	s.set("web")
	s.expect(2 * time.Minute)

	s.nodes[0].isDead = false
	s.restart(s.nodes[0])
	s.expect(long, "a: firing target ntfy", "a: firing web")
	s.set()
	s.expect(long, "a: resolved web")

	s.nodes[1].isIsolated = false
	s.expect(long, "b: firing web", "b: resolved web", "a: resolved target ntfy")
}

func TestLateEndIsCorrected(t *testing.T) {
	s := simulate(t, "a", "b")
	s.set("web")
	s.expect(soon, "a: firing web")

	s.nodes[0].isIsolated = true
	s.set()
	s.expect(long, "b: firing target ntfy", "b: resolved web")
	s.set("web")
	s.expect(long, "b: firing web")

	s.nodes[0].isIsolated = false
	s.expect(long, "a: resolved web", "a: firing web", "b: resolved target ntfy")
}

// The daemon stops before it has published the message. After its start, it knows no sender until the notifier reports.
func TestRestartRightAfterAMessageRepeatsNothing(t *testing.T) {
	s := five(t)
	s.set("web")
	s.expect(settle+time.Second, "a: firing web")

	a := s.nodes[0]
	a.isBlind = true
	s.expect(3 * time.Second)

	a.isBlind = false
	a.isRemoved = true
	s.expect(3 * time.Second)

	a.isRemoved = false
	s.expect(long)

	s.set()
	s.expect(long, "a: resolved web")
}

func TestDeathRightBeforeAMessageDelaysItOnlyByARestart(t *testing.T) {
	s := five(t)
	s.set("web")
	s.expect(settle)

	s.nodes[0].isDead = true
	s.expect(restart+time.Second, "b: firing web")
	s.expect(long)
}

func TestRestartAtAnyMomentGivesOneMessage(t *testing.T) {
	for start := time.Second; start < settle+turn; start += time.Second {
		for pause := time.Second; pause < restart; pause += time.Second {
			s := simulate(t, "a", "b")
			s.set("web")
			s.pass(start)

			s.nodes[0].isBlind = true
			s.pass(pause)
			s.nodes[0].isBlind = false
			s.pass(time.Minute)

			if len(s.received) != 1 {
				t.Errorf("a restart of %s after %s gives %d messages", pause, start, len(s.received))
			}
		}
	}
}
