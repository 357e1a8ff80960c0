package mesh

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"
)

// returnAfter is how long a later way must have worked until the first one gets another try. Linux forgets a UDP flow within three minutes.
const returnAfter = 4 * time.Minute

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

	// mayReturn says that the first way has had no try since it failed. During that try, fallback is the position that worked.
	mayReturn bool
	fallback  int
}

// setEndpoints begins at the first way if the one in use is gone.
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

	if !slices.Equal(ways, c.ways) {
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

// follow notes at which endpoint the peer answers. It may have called first.
func (c *calls) follow(at netip.AddrPort) {
	if i := slices.Index(c.ways, way{to: at}); i >= 0 && c.current().to != at {
		c.position = i
	}
}

// retry chooses the way for a restart. One that has worked gets a second try, because mostly the peer has only restarted.
func (c *calls) retry(hasWorked bool, now time.Time) {
	if !hasWorked && len(c.ways) > 0 {
		c.position = (c.position + 1) % len(c.ways)
	}

	c.since = now
	c.mayReturn = true
	c.fallback = 0
}

// reconsider tries the first way once more, and leaves it as soon as an answer is late. It reports whether the way has changed.
//
// Other nodes look for this one where the relays see it, and only the first way shows the port and the family that they need.
func (c *calls) reconsider(path pings, now time.Time) bool {
	switch {
	case c.fallback > 0 && path.isLate(now):
		c.position = c.fallback
		c.fallback = 0
		return true

	case now.Sub(c.since) < standbyInterval:
		return false

	case c.position > 0 && c.mayReturn && path.waiting.IsZero() && now.Sub(c.since) >= returnAfter:
		*c = calls{ways: c.ways, since: now, fallback: c.position}
		return true
	}

	c.fallback = 0
	return false
}

// flows returns the change of the source port that the way in use needs, if any. local is the port of WireGuard.
func (c *calls) flows(local uint16) []flow {
	switch w := c.current(); {
	case w.isFresh:
		return []flow{{local: local, public: firstFreshPort + rand.N[uint16](freshPorts), to: w.to}}
	case slices.Contains(c.ways, way{to: w.to, isFresh: true}):
		return []flow{{local: local, public: local, to: w.to}}
	}
	return nil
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
