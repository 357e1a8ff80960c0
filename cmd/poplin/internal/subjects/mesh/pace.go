package mesh

import "time"

// maxSlack limits how much later a node notices a failure under load.
const maxSlack = 12 * time.Second

// slack returns pings.slack for peers with a direct path, and for relays and the peers that need them. The caller holds the lock.
//
// A ping passes fewer goroutines than a request of gossip, so half of the allowance is enough in a small mesh. In a large one,
// the pings themselves are load. There a node also backs off while its packets wait in a queue on the way to a relay.
func (m *Mesh) slack(now time.Time) (apart, byRelay time.Duration) {
	var queued time.Duration
	for _, p := range m.peers {
		if path := p.paths.direct; p.isRelay && now.Sub(path.answered) < maxSlack {
			queued = max(queued, path.trip-lateAfter)
		}
	}

	allowance, rests := m.allowance(), time.Duration(restsAmong(len(m.peers)))
	apart = min(allowance/2+rests*allowance, maxSlack)
	return apart, min(apart+rests*queued, maxSlack)
}

// restsAmong returns paths.rests for a number of peers. The pings that a relay forwards grow with the square of that number, and
// a relay that cannot keep up makes all nodes hurry. The limit keeps a mapping open that a router forgets after five seconds.
func restsAmong(peers int) int {
	const peersPerRest, maxRests = 8, 3
	return min((peers-1)/peersPerRest, maxRests)
}

// rested returns by how much the rests lengthen an interval.
func (p paths) rested(interval time.Duration) time.Duration { return time.Duration(p.rests) * interval }

// allow sets the slack. A path that was down at the last step gets none, because that would revive it.
func (p *paths) allow(slack time.Duration, lastStep time.Time) {
	extend := func(path *pings) {
		wasUp := path.isUp(lastStep)
		if path.slack = 0; wasUp {
			path.slack = slack
		}
	}

	p.slack = slack
	extend(&p.direct)
	for i := range p.relays {
		extend(&p.relays[i])
	}
}

// leaveDeadRelay moves a peer to another relay as soon as the path to its present one is down. The paths through a relay rest,
// so they would show that only seconds later. By then gossip suspects many nodes, and floods the relay that is left.
func (m *Mesh) leaveDeadRelay(p *peer, now time.Time) {
	if p.paths.rests == 0 || p.choice.kind != relayed || len(p.relays) < 2 {
		return
	}

	// A relay that ignores pings may still forward.
	present := m.pathTo(p.relayInUse())
	if present.isUp(now) || p.paths.inUse(p.choice).answered.After(present.waiting) {
		return
	}

	for i, relay := range p.relays {
		through := p.paths.relays[i]
		if through.isUp(now) && !through.isSuspect && !through.loss.isHigh && m.pathTo(relay).answers(now) {
			p.followRelay(i)
			return
		}
	}
}

// pathTo returns the history of the direct path to a node, or the zero value. The caller holds the lock.
func (m *Mesh) pathTo(node string) pings {
	if p := m.peers[node]; p != nil {
		return p.paths.direct
	}
	return pings{}
}

// endsShortGap reports whether a relayed peer of a large mesh was only briefly without a path. A busy relay causes such gaps
// for many peers at once, and handshakes for new direct paths would add to the load.
func (p *peer) endsShortGap(before choice, now time.Time) bool {
	return before.kind == noPath && p.route == relayed && now.Sub(before.since) < p.paths.rested(standbyInterval)
}
