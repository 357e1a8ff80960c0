package probe

import (
	"hash/fnv"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/schema/timescale"
	"github.com/poplin-net/poplin/schema/wake"
)

// The pace of the pings follows the cluster: they rest without traffic, and wait while many nodes start.

const (
	// fewPeers is the number of peers up to which small pings never rest. They then find a failed node before gossip does.
	fewPeers = 15
	// At rest, a turn through all peers takes restPause for each, and at most maxRestingTurn.
	restPause      = 2 * time.Second
	maxRestingTurn = 90 * time.Second
	// restingMTUDelay is the longest time until a full-size ping follows a change of an unused path.
	restingMTUDelay = 105 * time.Second
	// unsteadyFor is how long after a loss the MTU of an unused path is tested as usual. A line may come back with another one.
	unsteadyFor = time.Minute
	// A new peer of an overloaded node has startPause for each peer to answer, and at most maxStartGrace.
	// Another node waits a quarter of that, and only after its own start.
	startPause    = 1500 * time.Millisecond
	maxStartGrace = 4 * time.Minute
)

// rest is the state of a prober whose paths carry no traffic.
type rest struct {
	isOn bool
	// The pings of many peers leave in batches, because waking the process costs more than a ping.
	nextBatch time.Time
	left      int // of the present batch
}

// SetIdle says whether the paths carry no traffic. They are then probed less often, but each at least every two minutes.
func (p *Prober) SetIdle(isIdle bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.rest = rest{isOn: isIdle}
	wake.Signal(p.replan)
}

func (p *Prober) isIdle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	return p.rest.isOn
}

// restsPings reports whether small pings are rarer than usual. The caller holds the lock.
func (p *Prober) restsPings() bool { return p.rest.isOn && len(p.targets) > fewPeers }

// restingTurn returns the time between two small pings of a peer at rest. The caller holds the lock.
func (p *Prober) restingTurn() time.Duration {
	peers := time.Duration(len(p.targets))
	if peers <= fewPeers {
		return max(pingInterval, peers*pingPause)
	}
	return max(min(peers*restPause, maxRestingTurn), peers*pingPause)
}

// admitToBatch reports whether a ping may leave now, and returns the time until the next one may. The caller holds the lock.
func (p *Prober) admitToBatch(now time.Time) (isAdmitted bool, pause time.Duration) {
	if !now.Before(p.rest.nextBatch) {
		turn, peers := p.restingTurn(), time.Duration(len(p.targets))
		size := (peers*restPause + turn - 1) / turn

		p.rest.left = int(size)
		p.rest.nextBatch = now.Add(size * turn / peers)
	}

	isAdmitted = p.rest.left > 0
	p.rest.left--
	if p.rest.left > 0 {
		return isAdmitted, 0
	}
	return isAdmitted, p.rest.nextBatch.Sub(now)
}

// isLargeDue reports whether a full-size ping should follow a small one. The caller holds the lock.
func (p *Prober) isLargeDue(t Target, r *reachability, now time.Time) bool {
	isUnsteady := !p.restsPings() && min(now.Sub(r.lost), now.Sub(r.lostLarge)) < timescale.Of(unsteadyFor)
	if !p.rest.isOn || isUnsteady || len(p.blackHoles) > 0 { // other paths may share the line of a black hole
		return now.Sub(r.pingedLarge) >= max(largeInterval, time.Duration(len(p.targets))*largePause)
	}

	// An echo tests both directions, so among many peers one end of each path is enough. Both compute the same number.
	first, second := min(p.options.Node, t.Node), max(p.options.Node, t.Node)
	hash := fnv.New64a()
	hash.Write([]byte(first + " " + second))
	pair := hash.Sum64() >> 16

	if isFirst := p.options.Node == first; p.restsPings() && p.options.Node != "" && isFirst != (pair%2 == 0) {
		return false
	}

	// That number also spreads the paths over the period.
	period := max(restingMTUDelay-p.restingTurn(), largeInterval)
	phase := time.Duration(pair) % period
	return !now.Add(phase).Truncate(period).Equal(r.pingedLarge.Add(phase).Truncate(period))
}

// mayBeStarting reports whether a peer that has never answered may only lack its route to this node. In a large
// cluster that starts at once, that takes long, and the news of each broken path would delay it further.
//
// A settled node that keeps up waits for nobody, or a new peer with a closed tunnel port would get traffic meanwhile.
func (p *Prober) mayBeStarting(node string, now time.Time) bool {
	r := p.peers[node]
	if r.hasAnswered || len(p.targets) <= fewPeers || slices.Contains(p.reported, node) {
		return false
	}

	grace := min(time.Duration(len(p.targets))*startPause, maxStartGrace)
	if lag.Overloaded() {
		return now.Sub(r.answered) < grace
	}
	return now.Sub(p.joined) < grace/4
}
