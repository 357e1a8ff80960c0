package probe

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
)

// searchWidth is the number of new sizes that a step of a search tries at once. Four steps cover the MTU of Ethernet.
const searchWidth = 6

// probeTarget probes one target and records the result. A path that is down keeps its last one.
func (p *Prober) probeTarget(ctx context.Context, t Target) {
	arrives := func(size int) bool { return p.arrives(ctx, t, size, p.options.ReplyTimeout) }

	p.mu.Lock()
	hole, isKnown := p.blackHoles[t]
	p.mu.Unlock()

	switch {
	case isKnown && arrives(hole.PathMTU) && !arrives(hole.PathMTU+1):
		return
	case arrives(t.Size):
		p.recordPathMTU(t, t.Size)
		return
	}

	p.recordLostLarge(t)
	if !arrives(smallSize) || arrives(t.Size) {
		return
	}

	size, isFound := p.findPathMTU(ctx, t, arrives)
	if !isFound {
		return
	}

	if size < commonMTU && datagramArrives(t, p.options.ReplyTimeout) {
		size = t.Size // a firewall limits the size of pings
	}
	p.recordPathMTU(t, size)
}

// recordLostLarge keeps the tests of a path from resting. The present one may end without a result.
func (p *Prober) recordLostLarge(t Target) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if r := p.peers[t.Node]; r != nil {
		r.lostLarge = time.Now()
	}
}

// commonMTU is the size that IPv6 and QUIC take for granted. Routes below it can break them, so pings alone must not lead there.
const commonMTU = 1280

// datagramArrives reports whether a target refuses a UDP datagram of its full size, which must not be fragmented.
func datagramArrives(t Target, timeout time.Duration) bool {
	const headerUDP = 8

	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(t.Address, t.RefusedPort)))
	if err != nil {
		return false
	}
	defer conn.Close()

	if t.RefusedPort == 0 || ignorePathMTU(conn, t.Address.Is6()) != nil {
		return false
	}

	payload := make([]byte, t.Size-ipHeader(t.Address.Is6())-headerUDP)
	for range maxAttempts {
		_ = conn.SetDeadline(time.Now().Add(timeout + lag.RoundTrip(t.Node))) // fails only on a closed socket
		if _, err = conn.Write(payload); err == nil {
			_, err = conn.Read(payload)
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}
	}
	return false
}

// bounds is what a search knows about the MTU of a path.
//
// A full queue also drops pings that fit. If a lost size arrives later, the search continues below the previous limit.
// A new search would take twenty seconds on such a line.
type bounds struct {
	arrived int
	limits  []int // lost sizes above arrived, in descending order
}

// raise notes that a size has arrived.
func (b *bounds) raise(size int) {
	b.arrived = max(b.arrived, size)
	b.limits = slices.DeleteFunc(b.limits, func(limit int) bool { return limit <= size })
}

// findPathMTU finds the largest size that arrives. It has no result for a path that is only slow, or that has gone down.
func (p *Prober) findPathMTU(ctx context.Context, t Target, arrives func(size int) bool) (size int, isFound bool) {
	isOnlySlow := make(chan bool, 1)
	go func() { isOnlySlow <- p.arrivesAtAll(ctx, t, t.Size, p.options.ReplyTimeout) }()

	b := bounds{arrived: smallSize, limits: []int{t.Size}}
	p.narrow(ctx, t, &b)
	if <-isOnlySlow {
		return 0, false
	}

	// If the path was down or full meanwhile, the result is too small.
	for b.arrived < t.Size {
		if fate := tryOneByteMore(b.arrived, arrives); fate != moreArrives {
			return b.arrived, fate == moreIsLost
		}

		if arrives(t.Size) { // the same full queue may have dropped it
			break
		}

		b.raise(b.arrived + 1)
		p.narrow(ctx, t, &b)
	}
	return t.Size, true
}

// narrow tries sizes until none is left between the bounds. Each step repeats the smallest size that the search has lost.
func (p *Prober) narrow(ctx context.Context, t Target, b *bounds) {
	for ctx.Err() == nil && len(b.limits) > 0 {
		lost := b.limits[len(b.limits)-1]
		if lost-b.arrived <= 1 {
			return
		}

		step := (lost - b.arrived + searchWidth) / (searchWidth + 1)
		var sizes []int
		for size := b.arrived + step; size < lost; size += step {
			sizes = append(sizes, size)
		}
		if lost < t.Size {
			sizes = append(sizes, lost)
		}

		b.raise(p.largestAnswered(ctx, t, sizes))
		if b.arrived+step < lost {
			b.limits = append(b.limits, b.arrived+step)
		}
	}
}

// largestAnswered tries several sizes at once. It returns the largest that arrives, or 0.
func (p *Prober) largestAnswered(ctx context.Context, t Target, sizes []int) int {
	var requests sync.WaitGroup
	answered := make([]int, len(sizes))

	for i, size := range sizes {
		requests.Go(func() {
			if p.arrives(ctx, t, size, p.options.ReplyTimeout) {
				answered[i] = size
			}
		})
	}

	requests.Wait()
	return slices.Max(answered)
}

// fateOfMore says what happens to a packet that is one byte larger than a known size.
type fateOfMore int

const (
	moreIsUnknown fateOfMore = iota // the known size is lost, too
	moreIsLost
	moreArrives
)

// tryOneByteMore counts the larger packet as lost only if the known size arrives before and after it.
// If that size itself is lost, the test says nothing, and is repeated once.
func tryOneByteMore(size int, arrives func(size int) bool) fateOfMore {
	for range 2 {
		if !arrives(size) {
			continue
		}
		if arrives(size + 1) {
			return moreArrives
		}
		if arrives(size) {
			return moreIsLost
		}
	}
	return moreIsUnknown
}

// updateBlackHoles follows a change of the targets. The caller holds the lock.
//
// A node's target has another size while its traffic takes a relay. When the former target returns, so does its black hole:
// two pings confirm that, whereas large transfers would hang during a new search.
func (p *Prober) updateBlackHoles() {
	for t, hole := range p.blackHoles {
		if !slices.Contains(p.targets, t) {
			p.formerHoles[t] = hole
			delete(p.blackHoles, t)
			p.notify()
		}
	}

	for t, hole := range p.formerHoles {
		switch {
		case p.peers[t.Node] == nil:
			delete(p.formerHoles, t)
		case slices.Contains(p.targets, t):
			p.blackHoles[t] = hole
			delete(p.formerHoles, t)
			p.notify()
		}
	}
}

// recordPathMTU records the size of the largest packet that has reached a target.
func (p *Prober) recordPathMTU(t Target, size int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	before, wasKnown := p.blackHoles[t]
	switch {
	case !slices.Contains(p.targets, t), size == before.PathMTU, size == t.Size && !wasKnown:
		return
	case size == t.Size:
		delete(p.blackHoles, t)
	default:
		p.options.Log.Warn("large packets are lost", "node", t.Node, "size", t.Size, "arrives", size)
		p.blackHoles[t] = BlackHole{Target: t, PathMTU: size}
	}

	if !wasKnown && len(p.blackHoles) == 1 { // other paths may share the line
		for _, r := range p.peers {
			r.pingedLarge = time.Time{}
		}
	}
	p.notify()
}
