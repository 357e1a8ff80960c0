package mesh

import (
	"net/netip"
	"time"
)

// relayFailureLifetime is how long the failure of a relay counts while no relay is in use.
const relayFailureLifetime = 10 * time.Minute

// carriage says whether the relay in use carries the second session. A relay's own path shows only that it forwards pings.
//
// Its times run only while a relay answers, and survive the gaps that a line with losses has.
type carriage struct {
	unanswered time.Duration // since the last answer in that session
	tried      time.Duration // the part of that with the present relay
	// hasFailed says that two relays in a row, or one twice, have brought no answer.
	hasFailed bool

	// isAnswered says that the last ping in that session has its answer.
	isAnswered bool
	// spared is the address of the relay's own path while a ping that was sent in its place may still be answered.
	spared netip.Addr
}

// isUncarried reports whether relays forward pings to the peer, but no traffic.
func (p *peer) isUncarried() bool { return p.choice.kind == relayed && p.carriage.hasFailed }

// carriagePings returns the addresses to ping for the relay in use: that of its own path, and one in the second session.
// These pings are most of a relay's idle load, so a large mesh sends only the second one while it gets answers.
func (p *peer) carriagePings() []netip.Addr {
	c, outer := &p.carriage, p.address(p.relayInUse())
	isEnough := (p.paths.rests > 0 || p.paths.isResting) && c.isAnswered && p.paths.inUse(p.choice).waiting.IsZero()

	c.isAnswered = false
	if isEnough {
		c.spared = outer
		return []netip.Addr{p.address("")}
	}

	if c.spared != outer || p.paths.inUse(p.choice).waiting.IsZero() {
		c.spared = netip.Addr{}
	}
	return []netip.Addr{outer, p.address("")}
}

// onCarried records an answer in the second session.
func (p *peer) onCarried() {
	p.carriage = carriage{isAnswered: true}
	if p.choice.relay < len(p.paths.relays) {
		p.paths.relays[p.choice.relay].isSuspect = false
	}
}

// followRelay takes the relay by which the peer's packets come. It is pinged at once, because it may count as down here.
func (p *peer) followRelay(i int) {
	if i != p.choice.relay {
		p.choice.relay = i
		p.paths.relays[i].sent = time.Time{}
	}
}

// judgeRelay moves on to the next relay that answers if the one in use carries nothing. passed is the time since the last step.
func (p *peer) judgeRelay(before choice, passed time.Duration, now time.Time) {
	c := &p.carriage
	isOutdated := p.choice.kind != relayed && now.Sub(p.choice.since) >= relayFailureLifetime
	if p.choice.kind == direct || isOutdated {
		*c = carriage{}
	}
	for i := range p.paths.relays {
		p.paths.relays[i].isSuspect = p.paths.relays[i].isSuspect && !isOutdated
	}

	if p.choice.relay != before.relay {
		c.tried = 0
	}
	if p.choice.kind != relayed || before.kind != relayed || p.paths.isResting {
		return
	}

	// The session has time for a restart, unless its relay has failed before and the next one has not.
	current, next := &p.paths.relays[p.choice.relay], p.nextRelay(now)
	limit := 2*p.relayedLimit() + activeInterval

	c.unanswered += passed
	c.tried += passed
	c.hasFailed = c.hasFailed || c.unanswered >= 2*limit

	if current.isSuspect && !p.paths.relays[next].isSuspect {
		limit = silentAfter + current.trip + current.slack + p.paths.rested(activeInterval)
	}
	if c.tried >= limit {
		c.tried = 0
		current.isSuspect = true
		p.choice.relay = next
	}
}

// nextRelay returns the first relay that is up after the chosen one, or else that one.
func (p *peer) nextRelay(now time.Time) int {
	for step := 1; step < len(p.relays); step++ {
		if i := (p.choice.relay + step) % len(p.relays); p.paths.relays[i].isUp(now) {
			return i
		}
	}
	return p.choice.relay
}
