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
