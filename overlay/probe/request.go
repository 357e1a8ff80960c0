package probe

import (
	"context"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/schema/wake"
)

// attempt is an echo request that may still be answered.
type attempt struct {
	node     string // "" if the address is no target
	sent     time.Time
	answered chan<- struct{}
}

// arrives reports whether an echo request of the given size is answered in time.
func (p *Prober) arrives(ctx context.Context, t Target, size int, timeout time.Duration) bool {
	inTime, _ := p.request(ctx, t, size, timeout)
	return inTime
}

// arrivesAtAll is arrives for a line that may have just become slow.
func (p *Prober) arrivesAtAll(ctx context.Context, t Target, size int, timeout time.Duration) bool {
	inTime, late := p.request(ctx, t, size, timeout)
	return inTime || lag.Wait(ctx, late, lag.MaxRoundTrip-maxAttempts*timeout)
}

// request sends an echo request, and repeats it after each timeout. The last attempt also gets the known round trip.
// If no answer has arrived by then, late receives one that still does.
func (p *Prober) request(ctx context.Context, t Target, size int, timeout time.Duration) (inTime bool, late <-chan struct{}) {
	s := p.socketFor(t.Address)
	if s == nil {
		return true, nil // cannot be probed, so assume that it arrives
	}

	answered := make(chan struct{}, 1)
	for n := 1; ; n++ {
		cookie := p.expect(attempt{node: t.Node, sent: time.Now(), answered: answered})
		_ = s.send(t.Address, size, cookie) // a request that cannot be sent counts as lost
		if n == maxAttempts {
			return lag.Wait(ctx, answered, timeout+lag.RoundTrip(t.Node)), answered
		}

		select {
		case <-answered:
			return true, nil
		case <-ctx.Done():
			return false, nil
		case <-time.After(timeout):
		}
	}
}

// expect returns the cookie for an attempt.
func (p *Prober) expect(a attempt) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()

	cookie := rand.Uint64()
	p.waiting[cookie] = a
	return cookie
}

// recordAnswer wakes the goroutine that waits for a reply. A reply for which none waits any more still shows the round trip.
func (p *Prober) recordAnswer(cookie uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()

	a, found := p.waiting[cookie]
	if !found {
		return
	}
	delete(p.waiting, cookie)

	if r := p.peers[a.node]; r != nil {
		r.missedPings = 0
		r.missedTries = 0
		lag.ObserveRoundTrip(a.node, time.Since(a.sent))
	}
	wake.Signal(a.answered)
}

// forgetLost drops the attempts that will get no answer.
func (p *Prober) forgetLost() {
	p.mu.Lock()
	defer p.mu.Unlock()

	maps.DeleteFunc(p.waiting, func(_ uint64, a attempt) bool { return time.Since(a.sent) > probeInterval })
}
