package mesh

import (
	"slices"
	"time"
)

// The times of path choice.
const (
	// A path is pinged at one of these intervals: while a path to its peer is in doubt, while it is in use, and otherwise.
	hurriedInterval = 250 * time.Millisecond
	activeInterval  = time.Second
	standbyInterval = 5 * time.Second
	// hurryLimit ends the haste for a peer that stays without a path.
	hurryLimit = 15 * time.Second

	// lateAfter is how much later than usual an answer may be until the path is in doubt.
	lateAfter = 200 * time.Millisecond
	// A path is down if it has not answered for downAfter, and has been asked in vain for lostAfter more than its round trip.
	downAfter = 2 * time.Second
	lostAfter = time.Second
	// maxTrip is the longest round trip of a path that works. An upload can queue the packets of a home line for three seconds.
	maxTrip = 3500 * time.Millisecond
	// steadyAfter is how long a direct path must answer until it replaces a relay that works.
	steadyAfter = 3 * time.Second
)

// pings is the history of one path. The zero value has never been pinged.
type pings struct {
	sent     time.Time // the last ping
	waiting  time.Time // the first ping since the last answer; zero: none
	answered time.Time
	upSince  time.Time
	trip     time.Duration
	// slack is how much longer an overloaded node waits for an answer.
	slack time.Duration
	// isSuspect says that a relay carried no traffic when it was last in use.
	isSuspect bool
	loss      loss
}

func (p pings) afterPing(now time.Time) pings {
	p.sent = now
	if p.waiting.IsZero() {
		p.waiting = now
	}
	return p
}

func (p pings) afterAnswer(now time.Time, trip time.Duration) pings {
	if !p.isUp(now) {
		p.upSince = now
	}
	if !p.answered.IsZero() {
		p.loss = p.loss.after(p.isOvertaken(now, trip))
	}

	p.answered, p.waiting, p.trip = now, time.Time{}, trip
	return p
}

func (p pings) isUp(now time.Time) bool {
	isLost := !p.waiting.IsZero() && now.Sub(p.waiting) >= lostAfter+p.trip+p.slack && now.Sub(p.answered) >= downAfter
	return !p.answered.IsZero() && !isLost
}

// isLate reports whether an answer is overdue.
func (p pings) isLate(now time.Time) bool {
	return !p.waiting.IsZero() && now.Sub(p.waiting) >= lateAfter+p.trip+p.slack
}

// answers reports whether a path is up by recent evidence. One on standby may have failed since its last ping.
func (p pings) answers(now time.Time) bool {
	return p.isUp(now) && now.Sub(p.answered) < downAfter+p.slack
}

// pathKind is how a peer is reached.
type pathKind string

const (
	noPath  pathKind = "none"
	direct  pathKind = "direct"
	relayed pathKind = "relayed"
)

// choice is the path to a peer.
type choice struct {
	kind pathKind
	// relay is the index of the relay that carries the second session, also while that is only kept ready.
	relay int
	since time.Time // when kind changed
}

// paths are all paths to one peer.
type paths struct {
	direct pings
	relays []pings
	// slack is that of this node; see pings.slack. It also is the shortest pause between two pings.
	slack time.Duration
	// rests is the number of intervals without a ping after each with one; see restsAmong.
	rests int

	// isResting says that the peer gets few pings; see Mesh.mayRest.
	isResting bool
	// heard is when the direct session was last found to have received anything, and received its bytes then.
	heard    time.Time
	received int64
}

// choose returns the path to use from now on. It keeps what works, so that paths do not flap.
func choose(before choice, p paths, now time.Time) choice {
	next := before

	// A relay that is about to be needed must have answered recently.
	hasRelay := before.relay < len(p.relays) && p.relays[before.relay].isUp(now)
	if hasRelay && before.kind != relayed && !p.direct.isUp(now) {
		hasRelay = p.relays[before.relay].answers(now)
	}
	if i := slices.IndexFunc(p.relays, func(r pings) bool { return r.answers(now) }); !hasRelay && i >= 0 {
		next.relay, hasRelay = i, true
	}

	isSteady := p.direct.answers(now) && !p.direct.isLate(now) && p.direct.answered.Sub(p.direct.upSince) >= steadyAfter
	switch {
	case before.kind == direct && p.direct.isUp(now), isSteady:
		next.kind = direct
	case before.kind == relayed && hasRelay:
	case p.direct.answers(now):
		next.kind = direct
	case hasRelay:
		next.kind = relayed
	default:
		next.kind = noPath
	}

	if next.kind != before.kind {
		next.since = now
	}
	return next
}

// inUse returns the history of the chosen path, or the zero value.
func (p paths) inUse(c choice) pings {
	switch {
	case c.kind == direct:
		return p.direct
	case c.kind == relayed && c.relay < len(p.relays):
		return p.relays[c.relay]
	}
	return pings{}
}

// due reports whether to ping the direct path now, and returns the relays to ping.
func (p paths) due(c choice, now time.Time) (pingDirect bool, relays []int) {
	others := standbyInterval
	switch {
	case c.kind == noPath && now.Sub(c.since) >= hurryLimit:
		others = activeInterval
	case c.kind == noPath, p.inUse(c).isLate(now):
		others = hurriedInterval
	case p.inUse(c).isSuspect:
		others = activeInterval
	}

	isDue := func(path pings, isActive bool) bool {
		interval := others
		if isActive {
			interval = min(interval, activeInterval)
		}

		interval += p.rested(interval)
		if path.isUp(now) && path.isLate(now) {
			interval = hurriedInterval // one lost ping must not make it count as down
		}

		interval = max(interval, min(p.slack, standbyInterval+p.rested(standbyInterval)))
		return now.Sub(path.sent) >= interval-hurriedInterval/2 // the ticks are not exact
	}

	for i, relay := range p.relays {
		if isDue(relay, c.kind == relayed && i == c.relay) {
			relays = append(relays, i)
		}
	}
	return isDue(p.direct, p.direct.isUp(now)), relays
}

// silence tells a session that the peer has forgotten from one that works. Lost pings do not show that: a firewall may drop only those.
type silence struct {
	received int64
	since    time.Time // when received changed, or the session was last fine or restarted
	restarts int       // without an answer
}

// update returns the next state, and whether to restart a session that should have been heard within a limit.
func (s silence) update(received int64, isFine bool, limit time.Duration, now time.Time) (_ silence, restart bool) {
	switch {
	case isFine || received != s.received || s.since.IsZero():
		return silence{received: received, since: now}, false
	case now.Sub(s.since) >= limit:
		return silence{since: now, restarts: s.restarts + 1}, true
	}
	return s, false
}
