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

// searchWidth is the number of new sizes that a step of findPathMTU tries at once. Four steps cover the MTU of Ethernet.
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

	isOnlySlow := make(chan bool, 1)
	go func() { isOnlySlow <- p.arrivesAtAll(ctx, t, t.Size, p.options.ReplyTimeout) }()

	// If the path was down or full meanwhile, the result is too small.
	size := p.findPathMTU(ctx, t)
	if <-isOnlySlow || !isLargest(size, arrives) {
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

// findPathMTU finds the largest size that arrives.
//
// A full queue also drops pings that fit. So each step repeats the smallest size that was lost. If that arrives,
// the search continues below the previous limit. A new search would take twenty seconds on such a line.
func (p *Prober) findPathMTU(ctx context.Context, t Target) int {
	arrived := smallSize
	limits := []int{t.Size} // lost sizes, in descending order

	for ctx.Err() == nil {
		lost := limits[len(limits)-1]
		if lost-arrived <= 1 {
			break
		}

		step := (lost - arrived + searchWidth) / (searchWidth + 1)
		var sizes []int
		for size := arrived + step; size < lost; size += step {
			sizes = append(sizes, size)
		}
		if lost < t.Size {
			sizes = append(sizes, lost)
		}

		arrived = max(arrived, p.largestAnswered(ctx, t, sizes))
		if arrived == lost {
			limits = limits[:len(limits)-1]
		} else if arrived+step < lost {
			limits = append(limits, arrived+step)
		}
	}
	return arrived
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

// isLargest reports whether one byte more than a size is lost, while that size arrives before and after.
// If the size itself is lost, the test says nothing, and is repeated once.
func isLargest(size int, arrives func(size int) bool) bool {
	for range 2 {
		if !arrives(size) {
			continue
		}
		if arrives(size + 1) {
			return false
		}
		if arrives(size) {
			return true
		}
	}
	return false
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
