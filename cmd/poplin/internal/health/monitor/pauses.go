package monitor

import (
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// pauseGrace is how long a peer that has fallen silent may only be paused. Cloud providers pause a virtual
// machine for up to ten seconds. The grace starts when the silence is noticed, at least two seconds
// after its start, which leaves time to notice the return.
const pauseGrace = 10 * time.Second

// maxExtension is how long after its start answers can extend a grace. A peer that answers
// only now and then is not paused, but behind a bad path.
const maxExtension = 12 * time.Second

// pauses finds the peers that may be paused virtual machines.
type pauses struct {
	lastAnswer func(peer string) time.Time // to a ping
	expired    func()                      // is called when a grace may have ended

	mu    sync.Mutex
	peers map[string]silence
	timer *time.Timer
}

// silence is what is known about the latest silence of a peer.
type silence struct {
	lasts    bool
	noticed  time.Time
	graceEnd time.Time // zero: there is no grace, or it is over
}

// update returns view.Self.Paused for the current state of the peers.
func (p *pauses) update(peers []peerlist.Peer, broken []string) []string {
	p.mu.Lock()
	defer p.mu.Unlock()

	var paused []string
	now, before, next := time.Now(), p.peers, pauseGrace
	p.peers = make(map[string]silence, len(peers))
	for _, peer := range peers {
		last, known := before[peer.Name]
		s := last
		s.lasts = peer.State == record.Failed || slices.Contains(broken, peer.Name)

		switch {
		case peer.Leaving:
			s.graceEnd = time.Time{} // it will not return with its connections
		case s.lasts && !last.lasts && (known || peer.State != record.Failed): // at a start, a peer is broken on its own word only
			s.noticed, s.graceEnd = now, now.Add(pauseGrace)
		case last.lasts && !s.graceEnd.IsZero():
			// The first answers come before the peer counts as alive again.
			extension := min(max(p.lastAnswer(peer.Name).Sub(s.noticed), 0), maxExtension)
			s.graceEnd = s.noticed.Add(extension + pauseGrace)
		}

		if now.Before(s.graceEnd) {
			paused = append(paused, peer.Name)
			next = min(next, s.graceEnd.Sub(now))
		} else {
			s.graceEnd = time.Time{}
		}
		p.peers[peer.Name] = s
	}

	if p.timer != nil {
		p.timer.Stop()
	}
	if len(paused) > 0 {
		p.timer = time.AfterFunc(next, p.expired)
	}
	return paused
}
