package mesh

import "time"

// The intervals of the pings to a peer at rest.
const (
	// keepaliveInterval is the longest silence on a direct path. It keeps a mapping open that a router forgets after five seconds.
	keepaliveInterval = 4 * time.Second
	// restingInterval is that of the chosen path, and restingStandbyInterval that of the other relays.
	restingInterval        = 30 * time.Second
	restingStandbyInterval = 90 * time.Second
)

// restAfter is how long a path must have been chosen until it may rest.
const restAfter = 10 * time.Second

// SetIdle says whether the overlay carries no traffic. Paths that work are then pinged less often.
func (m *Mesh) SetIdle(isIdle bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.hasNoTraffic = isIdle
}

// mayRest reports whether nothing needs the path to a peer, and nothing casts doubt on it. The caller holds the lock.
//
// The path to a relay never rests, because the gossip with many peers depends on it.
func (m *Mesh) mayRest(p *peer, now time.Time) bool {
	isFine := func(path pings) bool { return path.isUp(now) && !path.isLate(now) && path.isClean() }

	if !m.hasNoTraffic || p.isRelay || now.Sub(p.choice.since) < restAfter || p.quality.score > 0 || !isFine(p.paths.inUse(p.choice)) {
		return false
	}
	return p.choice.kind == direct || (p.carriage.isAnswered && isFine(m.pathTo(p.relayInUse())))
}

// hear notes whether the direct session has received anything since the last reading. Any packet keeps
// the mappings of routers open, so one ping and its answer serve both ends, and so does gossip.
func (p *paths) hear(received int64, now time.Time) {
	if received != p.received {
		p.received = received
		p.heard = now
	}
}

// dueAtRest is like due for a peer that may rest. The end that goes first keeps a direct path open.
func (p paths) dueAtRest(c choice, goesFirst bool, now time.Time) (pingDirect bool, relays []int) {
	hasPassed := func(since time.Time, interval time.Duration) bool {
		return now.Sub(since) >= interval-hurriedInterval/2
	}

	for i, relay := range p.relays {
		interval := restingStandbyInterval
		switch {
		case !relay.waiting.IsZero(): // it may be down, and status should soon know that it is back
			interval = standbyInterval + p.rested(standbyInterval)
		case c.kind == relayed && i == c.relay:
			interval = restingInterval
		}

		if hasPassed(relay.sent, interval) {
			relays = append(relays, i)
		}
	}

	if c.kind != direct {
		pingDirect, _ = p.due(c, now) // the search for a direct path goes on
		return pingDirect, relays
	}

	// A large mesh reads its sessions rarely. So the last packet may be older than it seems, and the next one may have come.
	silence := keepaliveInterval - p.rested(hurriedInterval)
	if !goesFirst {
		silence = keepaliveInterval + p.rested(hurriedInterval) + 2*hurriedInterval
	}

	isSilent := hasPassed(p.direct.sent, keepaliveInterval) && hasPassed(p.heard, silence)
	return isSilent || hasPassed(p.direct.sent, restingInterval), relays
}
