package mesh

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"
)

// A later way must have worked for returnAfter until the first one gets another try. Linux forgets an unanswered flow after 30 s.
// Each try that fails makes the pause four times as long, up to maxReturnAfter.
const (
	returnAfter    = 45 * time.Second
	maxReturnAfter = 24 * time.Hour
)

// freshFrom is the first restart in a row that may use a fresh port. A peer that only starts a little later is up by then.
const freshFrom = 3

// way is one manner of calling a peer.
type way struct {
	to netip.AddrPort
	// isFresh says that the packets leave from a new port.
	isFresh bool
}

// calls varies the way to a peer whose direct session is silent: each endpoint, and then each public one from a fresh port.
//
// The same call again can keep a fault alive. A router that forwards a packet before its NAT is ready remembers the
// flow as untranslated, for as long as further packets come.
type calls struct {
	ways     []way
	position int       // of the way in use
	since    time.Time // when it was taken

	// likeliest is the endpoint that has worked last, or else the first. cycles counts the turns through all ways.
	likeliest netip.AddrPort
	cycles    int
	restarts  int // since the peer last answered

	// pause is the time until the first way gets another try. During that try, fallback is the position that worked.
	pause    time.Duration
	fallback int

	check portCheck

	// lastFreshPort is the port of the latest call from a fresh port, or 0.
	lastFreshPort uint16
}

// setEndpoints begins at the first way if that is new, as a round does, or if the one in use is gone.
func (c *calls) setEndpoints(endpoints []netip.AddrPort, withFreshPorts bool) {
	var ways []way
	for _, to := range endpoints {
		ways = append(ways, way{to: to})
	}
	for _, to := range endpoints {
		if withFreshPorts && to.Addr().Is4() && !to.Addr().IsPrivate() {
			ways = append(ways, way{to: to, isFresh: true})
		}
	}

	switch {
	case len(ways) == 0:
		*c = calls{lastFreshPort: c.lastFreshPort}
	case len(c.ways) == 0 || ways[0] != c.ways[0]:
		*c = calls{ways: ways, likeliest: ways[0].to, pause: returnAfter, lastFreshPort: c.lastFreshPort}
	case !slices.Equal(ways, c.ways):
		c.position = max(0, slices.Index(ways, c.current()))
		c.ways = ways
		c.fallback = 0
	}
}

// current returns the way in use, or the zero value if the peer has no endpoint.
func (c *calls) current() way {
	if len(c.ways) == 0 {
		return way{}
	}
	return c.ways[c.position]
}

// isUnlikely reports whether the way in use deserves only a short wait. In each cycle another way gets the time for a slow line.
func (c *calls) isUnlikely() bool {
	return len(c.ways) > 0 && c.current().to != c.likeliest && c.position != c.cycles%len(c.ways)
}

// follow notes at which endpoint the peer answers. It may have called first.
func (c *calls) follow(at netip.AddrPort, now time.Time) {
	c.restarts = 0

	i := slices.Index(c.ways, way{to: at})
	if i < 0 {
		return
	}

	c.likeliest = at
	if c.current().to != at {
		c.position = i
		c.since = now
	}
}

// retry chooses the way for a restart. One that has worked gets a second try, because mostly the peer has only restarted.
func (c *calls) retry(hasWorked bool, now time.Time) {
	c.restarts++
	if !hasWorked {
		c.position++
	}
	if c.position >= len(c.ways) || (c.current().isFresh && !hasWorked && c.restarts < freshFrom) {
		c.position = 0
		c.cycles++
	}

	c.since = now
	c.pause = returnAfter
	c.fallback = 0
}

// reconsider tries the first way again, and leaves it as soon as an answer is late. It reports whether the way has changed.
//
// Other nodes look for this one where the relays see it, and only the first way shows the port and the family that they need.
// A way inside the LAN stays, because it is the shortest.
func (c *calls) reconsider(path pings, now time.Time) bool {
	if c.check.isClosed() {
		c.pause = min(c.pause, recheckAfter)
	}

	switch {
	case c.fallback > 0 && path.isLate(now):
		c.countFailure(path)
		c.position = c.fallback
		c.fallback = 0
		return true

	case now.Sub(c.since) < standbyInterval:
		return false

	case c.position > 0 && !c.current().to.Addr().IsPrivate() && path.waiting.IsZero() && now.Sub(c.since) >= c.pause:
		c.fallback = c.position
		c.position = 0
		c.since = now
		c.pause = min(4*c.pause, maxReturnAfter)
		return true
	}

	c.fallback = 0
	return false
}

// flow returns the flow of the way in use, and whether another way may have changed its source port. local is the port of WireGuard.
func (c *calls) flow(local uint16) (_ flow, isNeeded bool) {
	w := c.current()
	f := flow{local: local, public: local, to: w.to}
	if w.isFresh {
		f.public = c.nextFreshPort()
	}
	return f, slices.Contains(c.ways, way{to: w.to, isFresh: true})
}

// nextFreshPort takes the fresh ports in turn, because a router may still remember the flow of a recent call.
// The first one is random, so that it differs after a restart, and between the nodes behind one router.
func (c *calls) nextFreshPort() uint16 {
	offset := rand.N[uint16](freshPorts)
	if c.lastFreshPort != 0 {
		offset = (c.lastFreshPort - firstFreshPort + 1) % freshPorts
	}

	c.lastFreshPort = firstFreshPort + offset
	return c.lastFreshPort
}

// endpoints returns all endpoints as text.
func (c *calls) endpoints() []string {
	var out []string
	for _, w := range c.ways {
		if !w.isFresh {
			out = append(out, w.to.String())
		}
	}
	return out
}
