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
