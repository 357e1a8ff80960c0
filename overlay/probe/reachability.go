package probe

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/schema/timescale"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// pingPause is the pause between two peers, so that many peers cost no more
	// than a few. Suspects do not wait for it.
	pingPause = 200 * time.Millisecond
	// pingInterval and suspectInterval are the shortest times between two pings of
	// a peer.
	pingInterval    = 2 * time.Second
	suspectInterval = time.Second
	// pingTimeout is how long each try to ping a peer takes.
	pingTimeout = 250 * time.Millisecond
	// unreachableAfter is how long a peer must not answer to be unreachable. An
	// endpoint has to leave within 5 s, of which gossip takes up to 3.3 s at the
	// same time.
	unreachableAfter = 2500 * time.Millisecond
	// reachableAfter is how long no ping must be lost until an unreachable peer is
	// reachable again, so that the endpoints behind a bad path do not flap.
	reachableAfter = 10 * time.Second
	// silentAfter is how long a peer must not answer to be reported. A restart of
	// its daemon takes less.
	silentAfter = 5 * time.Second
	// silentLosses is how many pings in a row must be lost as well. In a large cluster, the
	// last answer is always old.
	silentLosses = 3
	// lateAfterLoss is how long after the first of those losses its answer may still be queued on a slow line.
	lateAfterLoss = 2500 * time.Millisecond
	// largeInterval is the shortest time between two full-size pings of a peer, and largePause
	// the mean time between those of any two peers.
	largeInterval = 4 * time.Second
	largePause    = time.Second
)

// reachability is the result of the pings to one peer.
type reachability struct {
	pinged    time.Time
	answered  time.Time // last answer, or when the peer became a target
	lost      time.Time // last ping that was lost
	reachable bool

	// firstLoss is when the first ping since the last answer counted as lost, and wasReachable the state before.
	firstLoss    time.Time
	wasReachable bool

	hasAnswered bool // since the daemon started
	losses      int  // pings in a row that were lost while gossip found the peer alive
	silent      bool
	broken      bool // see Prober.Broken

	missedPings int // pings in a row without a reply, whether TCP was answered or not
	missedTries int // tries of TCP in a row without an answer, since the last reply to a ping

	pingedLarge time.Time
	lostLarge   time.Time // when a full-size ping was last lost
	measuring   bool      // a full-size ping is under way
}

// judge decides after record whether the path has failed, and not the peer.
func (r *reachability) judge(answered, suspect bool, now time.Time) {
	if answered && !r.hasAnswered { // the peer was starting, so the losses say nothing about the path
		r.hasAnswered = true
		r.broken = false
	}

	r.losses++
	if answered || suspect {
		r.losses = 0
	}

	r.silent = r.losses >= silentLosses && now.Sub(r.answered) >= silentAfter && now.Sub(r.firstLoss) >= lateAfterLoss
	r.broken = !suspect && (r.silent || (r.broken && !r.reachable))
}

func (r *reachability) record(answered bool, now time.Time) {
	if answered {
		r.answered = now
		r.firstLoss = time.Time{}
		r.reachable = r.reachable || now.Sub(r.lost) >= timescale.Of(reachableAfter)
	} else {
		if r.firstLoss.IsZero() {
			r.firstLoss = now
			r.wasReachable = r.reachable
		}

		r.lost = now
		r.reachable = r.reachable && now.Sub(r.answered) < unreachableAfter
	}
}

// recordLate records the answer to a ping that has timed out. If no earlier one is missing, the line was only slow.
func (r *reachability) recordLate(timedOut, now time.Time) {
	if !timedOut.After(r.firstLoss) {
		r.reachable = r.wasReachable
	}
	r.missedTries = 0
	r.record(true, now)
}

// updatePeers adds new targets to peers and removes former ones. A new target is
// reachable if gossip finds it alive.
func (p *Prober) updatePeers() {
	before := p.peers
	if len(before) == 0 {
		p.joined = time.Now()
	}

	p.peers = make(map[string]*reachability, len(p.targets))
	for _, t := range p.targets {
		p.peers[t.Node] = before[t.Node]
		if p.peers[t.Node] == nil {
			p.peers[t.Node] = &reachability{answered: time.Now(), reachable: !slices.Contains(p.suspects, t.Node)}
		}
	}

	for node := range before {
		if p.peers[node] == nil {
			lag.Forget(node)
		}
	}
}

// SetSuspects sets the nodes that gossip has lost, sorted. New ones are pinged
// immediately.
func (p *Prober) SetSuspects(nodes []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, node := range nodes {
		if r := p.peers[node]; r != nil && !p.isSuspect(node) {
			r.pinged = time.Time{}
			wake.Signal(p.hurry)
		}
	}
	p.suspects = nodes
}

func (p *Prober) isSuspect(node string) bool {
	_, found := slices.BinarySearch(p.suspects, node)
	return found
}

// Reachable reports whether a node answers pings. It is false for nodes that are
// no targets.
func (p *Prober) Reachable(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.peers[node]
	return r != nil && r.reachable
}

// LastAnswer returns when a node last answered a ping; zero if never.
func (p *Prober) LastAnswer(node string) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()

	if r := p.peers[node]; r != nil && r.hasAnswered {
		return r.answered
	}
	return time.Time{}
}

// Silent returns the nodes that gossip finds alive and that have not answered
// pings for a while, in order of the targets.
func (p *Prober) Silent() []string {
	return p.nodesWhere(func(r *reachability) bool { return r.silent })
}

// Broken returns the silent nodes. One that had answered before stays in the list until it has lost no ping for ten seconds.
func (p *Prober) Broken() []string {
	broken := p.nodesWhere(func(r *reachability) bool { return r.broken })

	p.mu.Lock()
	defer p.mu.Unlock()

	for _, node := range p.reported {
		if r := p.peers[node]; !p.isPrepared || (r != nil && !r.hasAnswered) {
			broken = append(broken, node)
		}
	}
	slices.Sort(broken)
	return slices.Compact(broken)
}

// SetReported sets the live nodes which say that they do not reach this one. They count as broken until their first
// answer. So a daemon that has just started keeps avoiding them, although its own verdict takes seconds.
func (p *Prober) SetReported(nodes []string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.reported = nodes
}

// nodesWhere returns the matching nodes that gossip finds alive, in order of the targets.
func (p *Prober) nodesWhere(matches func(*reachability) bool) []string {
	p.mu.Lock()
	defer p.mu.Unlock()

	var out []string
	for _, t := range p.targets {
		if matches(p.peers[t.Node]) && !p.isSuspect(t.Node) {
			out = append(out, t.Node)
		}
	}
	return out
}

// pingAll pings the targets one after the other until ctx is done.
func (p *Prober) pingAll(ctx context.Context) error {
	var g sync.WaitGroup
	defer g.Wait()
	for {
		target, pause := p.nextPing(time.Now())
		if target.Address.IsValid() {
			g.Go(func() { p.ping(ctx, target) })
		}

		var replan <-chan struct{}
		if pause > pingPause { // a shorter pause limits the rate of pings
			replan = p.replan
		}

		select {
		case <-ctx.Done():
			return nil
		case <-p.hurry:
		case <-replan:
		case <-time.After(p.slowed(pause)):
		}
	}
}

// nextPing returns the target to ping now, if there is one, and the pause after
// it. Suspects and peers with a first loss come first, then those that were not pinged
// for the longest time.
func (p *Prober) nextPing(now time.Time) (next Target, pause time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	oldest := now
	for _, t := range p.targets {
		r := p.peers[t.Node]
		if now.Sub(r.pinged) >= suspectInterval && p.isDoubtful(t.Node) {
			r.pinged = now
			return t, targetInterval
		}
		if now.Sub(r.pinged) >= pingInterval && r.pinged.Before(oldest) {
			next, oldest = t, r.pinged
		}
	}

	isAdmitted, pause := true, pingPause
	if p.restsPings() {
		isAdmitted, pause = p.admitToBatch(now)
	}

	if r := p.peers[next.Node]; r != nil && isAdmitted {
		r.pinged = now
	} else {
		next = Target{}
	}

	if p.restsPings() {
		return next, min(pause, p.untilDue(now))
	}
	return next, max(pause, p.untilDue(now))
}

// isDoubtful reports whether a peer is pinged at the suspectInterval.
func (p *Prober) isDoubtful(node string) bool {
	r := p.peers[node]
	return p.isSuspect(node) || r.losses > 0 && !r.silent || r.broken
}

// untilDue returns the time until the next ping is due, so that an idle node does not wake up in between.
func (p *Prober) untilDue(now time.Time) time.Duration {
	due := now.Add(probeInterval)
	for node, r := range p.peers {
		interval := pingInterval
		if p.isDoubtful(node) {
			interval = suspectInterval
		} else if p.restsPings() {
			continue // it waits for its batch
		}
		if at := r.pinged.Add(interval); at.Before(due) {
			due = at
		}
	}
	return due.Sub(now)
}

// ping pings a target and records the result. Now and then a full-size ping follows.
//
// A loss is recorded early, so that a dead path is avoided soon. A late answer takes it back.
func (p *Prober) ping(ctx context.Context, t Target) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	answer := make(chan struct{}, 1) // to TCP, or late to the ping
	tries := p.shouldConnect(t)
	if tries {
		p.connect(ctx, t, answer)
	}

	echoed, late := p.request(ctx, t, pingSize, pingTimeout)
	if ctx.Err() != nil {
		return
	}

	ended, connected := time.Now(), len(answer) > 0
	if !echoed {
		p.recordMissedPing(t, tries, connected)
	}
	p.recordPing(t, echoed || connected)

	if echoed {
		p.pingLarge(ctx, t)
	} else if !connected && awaitEither(ctx, answer, late) {
		p.update(t, true, func(r *reachability, now time.Time) { r.recordLate(ended, now) })
	}
}

func (p *Prober) recordPing(t Target, answered bool) {
	p.update(t, answered, func(r *reachability, now time.Time) { r.record(answered, now) })
}

// update records the result of a ping, judges the path, and reports a change.
func (p *Prober) update(t Target, answered bool, record func(*reachability, time.Time)) {
	p.mu.Lock()
	defer p.mu.Unlock()

	r := p.peers[t.Node]
	if r == nil {
		return
	}
	if p.socketFor(t.Address) == nil {
		r.reachable = false // not known, so gossip alone decides
		return
	}

	before, suspect, now := *r, p.isSuspect(t.Node), time.Now()
	record(r, now)
	r.judge(answered, suspect || p.mayBeStarting(t.Node, now), now)
	if !answered {
		wake.Signal(p.replan)
	}

	changed := r.reachable != before.reachable && suspect || r.silent != before.silent || r.broken != before.broken
	if changed || (r.hasAnswered != before.hasAnswered && slices.Contains(p.reported, t.Node)) {
		p.notify()
	}
}

// pingLarge looks for a black hole on the path to a target, if that is due.
func (p *Prober) pingLarge(ctx context.Context, t Target) {
	p.mu.Lock()
	r, now := p.peers[t.Node], time.Now()
	due := r != nil && !r.measuring && p.isLargeDue(t, r, now)
	if due {
		r.pingedLarge = now
		r.measuring = true
	}
	p.mu.Unlock()

	if !due {
		return
	}
	p.probeTarget(ctx, t)

	p.mu.Lock()
	r.measuring = false
	p.mu.Unlock()
}
