package gossip

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/schema/wake"
)

// memberlist declares a node failed when a timer expires, or when any other node says so. An overloaded node
// reads answers too late, so it declares healthy nodes failed, and all others would follow. Therefore
// each node doubts a failure until it has pinged that node itself.
const (
	// minDoubt is the time to answer that ping, in addition to two round trips and the allowance for lag.
	minDoubt = 20 * time.Millisecond
	// maxDoubt is how long a node that answers has to refute the failure. It cannot if this node refuses it as a member.
	maxDoubt = time.Minute
)

// minProbeTime is the time for a probe over TCP that has used up its own, as by a rest.
const minProbeTime = 200 * time.Millisecond

// patientConn is a stream whose deadline an overloaded node extends. memberlist suspects a node only after
// a probe over TCP has failed, too. So such a node probes less often, and suspects none that answers late.
type patientConn struct {
	net.Conn
	extra time.Duration // for a slow line
}

// SetDeadline implements net.Conn.
func (c patientConn) SetDeadline(t time.Time) error {
	if t.IsZero() {
		return c.Conn.SetDeadline(t)
	}

	if now := time.Now(); t.Before(now) {
		t = now.Add(minProbeTime)
	}
	return c.Conn.SetDeadline(t.Add(c.extra + lag.Allowance()))
}

// doubts are the failures that are being checked.
type doubts struct {
	mu     sync.Mutex // also orders the reports of members
	byName map[string]context.CancelFunc
}

// reportAlive reports a node that memberlist has found, and ends the doubt about it.
func (i *instance) reportAlive(m Member) {
	i.doubts.mu.Lock()
	defer i.doubts.mu.Unlock()

	if end := i.doubts.byName[m.Name]; end != nil {
		end()
		delete(i.doubts.byName, m.Name)
	}
	i.report(m)
}

// doubtFailure reports a node as failed, unless memberlist finds it alive again while it answers. It does not block.
func (i *instance) doubtFailure(m Member) {
	if i.ended.Load() {
		return
	}

	i.doubts.mu.Lock()
	defer i.doubts.mu.Unlock()

	ctx, end := context.WithCancel(context.Background())
	if i.doubts.byName == nil {
		i.doubts.byName = map[string]context.CancelFunc{}
	}
	i.doubts.byName[m.Name] = end

	go func() {
		defer end()
		i.waitWhileAnswering(ctx, m)

		i.doubts.mu.Lock()
		defer i.doubts.mu.Unlock()

		if ctx.Err() == nil {
			delete(i.doubts.byName, m.Name)
			i.report(m)
		}
	}()
}

// waitWhileAnswering returns when a node has left a ping unanswered, after maxDoubt, or when the context ends.
func (i *instance) waitWhileAnswering(ctx context.Context, m Member) {
	ctx, cancel := context.WithTimeout(ctx, maxDoubt)
	defer cancel()

	answered := make(chan struct{}, 1)
	go i.keepPinging(ctx, m, answered)

	trip := lag.RoundTrip(m.Name)
	isAnswering := lag.Wait(ctx, answered, minDoubt+2*i.n.acks.roundTrip(m.Name, i.probeTimeout/2)+trip)
	if !isAnswering {
		isAnswering = lag.Wait(ctx, answered, lag.RoundTrip(m.Name)-trip) // the line may have turned out to be slow meanwhile
	}

	for isAnswering {
		isAnswering = lag.Wait(ctx, answered, 3*i.probeInterval) // it has answered, so one lost ping proves nothing
	}
}

// keepPinging pings a node until the context ends, and signals each sign of life.
func (i *instance) keepPinging(ctx context.Context, m Member, answered chan<- struct{}) {
	var dialed, tried time.Time
	var accepts atomic.Bool
	asked := time.Now()

	for pings := 0; ctx.Err() == nil && i.n.running.Load() == i; pings++ {
		pause := time.After(i.probeInterval)

		isCrowded := i.n.isCrowded()
		if !isCrowded {
			accepts.Store(false)
		} else if time.Since(tried) >= acceptedFor {
			tried = time.Now()
			go func() {
				if accepts.Store(i.acceptsStream(m.Address)); accepts.Load() {
					wake.Signal(answered)
				}
			}()
		}

		if accepts.Load() || i.ping(m.Name, m.Address) {
			wake.Signal(answered)

			// Its refutation is overdue, so it has missed the news of its failure, or this node the refutation.
			// In a crowded cluster only a few nodes tell it, or it would never catch up. The others ask any peer for the result.
			isTurn := !isCrowded || (pings == 1 && rand.N(i.n.alive.Load()+1) < dialersAtOnce)
			if pings > 0 && isTurn && time.Since(dialed) >= i.n.redialInterval {
				dialed = time.Now()
				go i.list.Join([]string{m.Address.String()})
			} else if isCrowded && time.Since(asked) >= crowdedRedial {
				asked = time.Now()
				go i.exchangeWithAny()
			}
		}
		wake.Wait(ctx, pause)
	}
}

// ping reports whether a node answers a probe over UDP. memberlist discards late answers, so on a slow line any packet counts.
func (i *instance) ping(name string, at netip.AddrPort) bool {
	_, err := i.list.Ping(name, net.UDPAddrFromAddrPort(at))
	return err == nil || i.n.acks.heardOnSlowLine(name, at, 2*i.probeInterval)
}

// report puts the state of a node into the inbox. The caller holds the lock of the doubts.
func (i *instance) report(m Member) {
	if i.ended.Load() {
		return
	}

	if !m.Alive {
		i.members.Delete(m.Name)
		i.n.alive.Add(-1)
	} else if _, wasAlive := i.members.Swap(m.Name, m.Address); !wasAlive {
		i.n.alive.Add(1)
	}

	i.n.acks.setMember(m.Name, m.Address, m.Alive)
	i.n.inbox.Put(m)
}
