package mesh

import (
	"slices"
	"time"
)

const (
	// lossWindow is about how many answers make up the share of lost pings.
	lossWindow = 16
	// A path is lossy from the first share on, until it falls below the second.
	lossyShare = 0.2
	cleanShare = 0.04
)

// loss is the recent share of answers that came after a lost ping. So a whole outage counts only once.
type loss struct {
	share  float64
	isHigh bool
	// owed is the number of answers in a row that a path still needs after sustained losses; see paths.condemn.
	owed int
}

func (l loss) after(wasLost bool) loss {
	l.share -= l.share / lossWindow
	if wasLost {
		l.share += 1.0 / lossWindow
	}

	if wasLost && l.owed > 0 {
		l.owed = cleanRun
	} else if l.owed > 0 {
		l.owed--
	}

	l.isHigh = l.owed > 0 || l.share >= lossyShare || (l.isHigh && l.share >= cleanShare)
	return l
}

// condemn makes the path in use count as lossy. Its share of losses may be too small for that, but they have lasted.
func (p *paths) condemn(c choice) {
	path := &p.direct
	if c.kind == relayed {
		path = &p.relays[c.relay]
	}

	path.loss.isHigh = true
	path.loss.owed = cleanRun
}

// isClean reports whether a relay is worth changing to.
func (p pings) isClean() bool { return p.loss.share < cleanShare && !p.loss.isHigh && !p.isSuspect }

// avoidLoss replaces the result of choose by a relay if that loses much less. If a node's own line is at fault, none does.
func avoidLoss(before, next choice, p paths, now time.Time) choice {
	if !p.inUse(next).loss.isHigh {
		return next
	}

	if relay := p.inUse(before); before.kind == relayed && relay.isUp(now) && !relay.loss.isHigh && !relay.isSuspect {
		return before
	}

	i := slices.IndexFunc(p.relays, func(r pings) bool { return r.answers(now) && r.isClean() })
	switch {
	case i < 0:
		return next
	case before.kind == relayed:
		return choice{kind: relayed, relay: i, since: before.since}
	}
	return choice{kind: relayed, relay: i, since: now}
}

// isOvertaken reports whether an answer belongs to a later ping than the first one that waits.
func (p pings) isOvertaken(now time.Time, trip time.Duration) bool {
	return !p.waiting.IsZero() && now.Sub(p.waiting) > trip+lateAfter
}

// hasCleanSpare reports whether avoidLoss has a relay to change to, or will soon: a single lost ping bars one only briefly.
func (p paths) hasCleanSpare(c choice, now time.Time) bool {
	for i, r := range p.relays {
		if (c.kind != relayed || i != c.relay) && r.isUp(now) && r.loss.share < 2*cleanShare && !r.loss.isHigh && !r.isSuspect {
			return true
		}
	}
	return false
}
