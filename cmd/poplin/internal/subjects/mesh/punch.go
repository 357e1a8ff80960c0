package mesh

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/timescale"
)

const (
	// punchPeriod is the time between attempts. The silence between them must outlast the 30 s for which Linux remembers a packet.
	punchPeriod = 40 * time.Second
	// An attempt tries up to maxCandidates endpoints that relays see, and one with a fresh port, each for punchStep.
	maxCandidates = 2
	punchStep     = 500 * time.Millisecond
	// followDelay is how much later the second end begins.
	followDelay = (maxCandidates + 1) * punchStep
	// patience is the number of attempts after which each end has begun once after a full silence.
	patience = 4
)

// sighting is what is known about the place of a node.
type sighting struct {
	// own is the endpoint that the node has by its own account, or the zero value.
	own netip.AddrPort
	// public has the other endpoints at which relays see it.
	public []netip.AddrPort
}

// punch opens a direct path through NAT routers (UDP hole punching, RFC 5128). Each end sends a handshake to the other's
// public endpoint. The first one is dropped, but opens its sender's router for the second.
//
// A router without a firewall remembers a packet that comes too early, and then gives its own host another port. That
// host must begin, after the router has forgotten. So attempts are rare, follow the wall clock, and the ends take turns.
type punch struct {
	nodes       [2]string // the names of both ends
	here, there sighting
	// goesFirst is that of the peer. That end also begins in the periods with even numbers.
	goesFirst bool

	due      time.Time // of the next handshake
	position int       // of the next candidate
	attempts int       // since the path was last up, or an end has moved

	// mirrorErr says why the last of those attempts had no fresh port.
	mirrorErr error
}

// candidates returns the endpoints to try of those that relays see. Two nodes behind one router have none: a path
// through the router would stay in use when their LAN works again.
func (p *punch) candidates() []netip.AddrPort {
	out := slices.DeleteFunc(slices.Clone(p.there.public), func(there netip.AddrPort) bool {
		return slices.ContainsFunc(p.here.public, func(here netip.AddrPort) bool { return here.Addr() == there.Addr() })
	})
	return out[:min(len(out), maxCandidates)]
}

// freshEndpoint returns the peer's public address with a fresh port, or the zero value unless both ends are behind IPv4 NAT.
func (p *punch) freshEndpoint(now time.Time) netip.AddrPort {
	candidates := p.candidates()
	if len(p.here.public) == 0 || len(candidates) == 0 || !candidates[0].Addr().Is4() {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(candidates[0].Addr(), freshPort(p.nodes, now, timescale.Of(punchPeriod)))
}

// locate takes new sightings. If no relay sees a node, its last endpoints stay: a direct path may be the only one then.
func (p *punch) locate(here, there sighting, now time.Time) {
	movedHere, movedThere := p.here.update(here), p.there.update(there)
	if movedHere || movedThere {
		p.begin(now)
	}
}

func (s *sighting) update(next sighting) (hasMoved bool) {
	hasMoved = slices.ContainsFunc(next.public, func(at netip.AddrPort) bool { return !slices.Contains(s.public, at) })

	if len(next.public) > 0 || next.own != s.own {
		*s = next
	}
	return hasMoved
}

// begin schedules an attempt outside of the periods, for an event that both ends notice at about the same time.
// Its order is that in which the ends give up a silent session, because the attempt waits for that.
func (p *punch) begin(now time.Time) {
	p.position, p.attempts = 0, 0
	p.mirrorErr = nil

	p.due = now
	if !p.goesFirst {
		p.due = now.Add(followDelay)
	}
}

// delay returns how long this end waits for the other in the period of a time.
func (p *punch) delay(at time.Time) time.Duration {
	period := timescale.Of(punchPeriod)
	if isEven := at.Truncate(2 * period).Equal(at.Truncate(period)); isEven == p.goesFirst {
		return 0
	}
	return followDelay
}

// next returns the endpoint for a handshake that is due, or the zero value. s is the state of the direct session.
func (p *punch) next(s silence, now time.Time) netip.AddrPort {
	if s.received > 0 { // a handshake has arrived, and another one would end its session
		p.position = 0
		return netip.AddrPort{}
	}

	isWaiting := p.position == 0 && s.restarts == 0 // the present endpoint may still answer
	candidates := p.candidates()
	if isWaiting || now.Before(p.due) || len(candidates) == 0 {
		return netip.AddrPort{}
	}

	if fresh := p.freshEndpoint(now); fresh.IsValid() {
		candidates = append(candidates, fresh)
	}

	// On a slow link only the last endpoint has time for an answer. The order changes when each end has begun once.
	to := candidates[(p.position+p.attempts/2)%len(candidates)]
	p.position++
	p.due = now.Add(punchStep - hurriedInterval/2) // the ticks are not exact

	if p.position >= len(candidates) {
		period := timescale.Of(punchPeriod)
		start := now.Truncate(period).Add(period)
		p.due = now.Add(start.Sub(now) + p.delay(start)) // keeps the monotonic clock
		p.position = 0
		p.attempts++
	}
	return to
}

// reason says why there is no direct path to a peer.
func (p *punch) reason(peer string) string {
	candidates := p.candidates()

	switch {
	case len(candidates) == 0 && !p.there.own.IsValid():
		return "no address is known at which this node can call it"
	case len(candidates) == 0 && len(p.there.public) > 0:
		return fmt.Sprintf("it shares this node's public address, but %s does not answer", p.there.own)
	case len(candidates) == 0:
		return fmt.Sprintf("%s does not answer; check the firewalls for that UDP port", p.there.own)
	case p.attempts < patience:
		return fmt.Sprintf("still trying %s", candidates[0])
	case p.there.hasSeveralPorts() && p.here.hasSeveralPorts():
		return fmt.Sprintf("the routers of this node and of %s use another port for each destination", peer)
	case p.there.hasSeveralPorts():
		return fmt.Sprintf("the router of %s uses another port for each destination", peer)
	case p.here.hasSeveralPorts():
		return "the router of this node uses another port for each destination"
	case p.mirrorErr != nil && len(p.here.public) > 0:
		return fmt.Sprintf("%s does not answer, and this host cannot try a fresh port: %v", candidates[0], p.mirrorErr)
	}
	return fmt.Sprintf("%s does not answer: a router changes ports, or a firewall drops UDP", candidates[0])
}

// hasSeveralPorts reports whether the node's router gives it several ports, and never its own. It takes two relays to see that.
func (s sighting) hasSeveralPorts() bool {
	isOwnPort := func(at netip.AddrPort) bool { return at.Port() == s.own.Port() }
	return len(s.public) > 1 && s.public[0].Addr() == s.public[1].Addr() && !slices.ContainsFunc(s.public, isOwnPort)
}

// sight returns the place of a node. Only live relays are believed.
func sight(c *schema.Config, result round.Result, node string) sighting {
	var s sighting
	if own := result.Host.Underlay.Addresses; node == result.Host.Node && len(own) > 0 {
		s.own = netip.AddrPortFrom(own[0], c.Cluster.Overlay.Port)
	} else if endpoints := endpointsOf(c.Cluster, result, node); len(endpoints) > 0 {
		s.own = endpoints[0]
	}

	for _, name := range c.Relays() {
		relay := result.View.Peer(name)
		if relay == nil || relay.State != record.Alive {
			continue
		}

		at := relay.Seen[node]
		if at.Addr().IsPrivate() && isForwarded(c.Node(name)) { // the node is behind the relay's own router
			isRouter := func(e netip.AddrPort) bool { return e.Addr().Is4() && !e.Addr().IsPrivate() }
			if i := slices.IndexFunc(relay.Endpoints, isRouter); i >= 0 {
				at = netip.AddrPortFrom(relay.Endpoints[i].Addr(), at.Port())
			}
		}

		if leavesHost(c.Cluster, result, at.Addr()) && !slices.Contains(s.public, at) {
			s.public = append(s.public, at)
		}
	}
	return s
}

// isForwarded reports whether a node advertises the name or the address of a router.
func isForwarded(n *schema.Node) bool {
	return n.AdvertiseName != "" || (n.Advertise.Addr().IsValid() && !slices.Contains(n.Addresses, n.Advertise.Addr()))
}

// endpointsOf returns the endpoints of a peer that this host can call, those of its preferred family first.
func endpointsOf(c *schema.Cluster, result round.Result, node string) []netip.AddrPort {
	p := result.View.Peer(node)
	if p == nil {
		return nil
	}

	var out []netip.AddrPort
	for _, family := range familiesOf(result.Host) {
		for _, at := range p.Endpoints {
			if schema.FamilyOf(at.Addr()) == family && leavesHost(c, result, at.Addr()) {
				out = append(out, at)
			}
		}
	}
	return out
}

// familiesOf returns the families in which a host has an address on an uplink, the preferred one first.
func familiesOf(h compile.Host) []schema.Family {
	addresses := slices.Clone(h.Underlay.Addresses)
	for _, l := range h.HostLinks {
		if l.Uplink {
			addresses = append(addresses, l.Addresses...)
		}
	}

	var out []schema.Family
	for _, a := range addresses {
		out = lists.AppendNew(out, schema.FamilyOf(a))
	}
	return out
}

// leavesHost reports whether an address can be an endpoint. One that leads into a tunnel would make packets circle.
func leavesHost(c *schema.Cluster, result round.Result, a netip.Addr) bool {
	isOwn := slices.Contains(result.Host.Underlay.Addresses, a) ||
		slices.ContainsFunc(result.Host.HostLinks, func(l object.HostLink) bool { return slices.Contains(l.Addresses, a) })
	if isOwn || !a.IsGlobalUnicast() {
		return false
	}

	inside := slices.Concat(result.View.PodRanges(c.PodCIDRs), c.ServiceCIDRs, []netip.Prefix{schema.MeshRange()})
	return !view.Owns(inside, a)
}

// Seen returns record.Info.Seen.
func (m *Mesh) Seen() map[string]netip.AddrPort {
	m.mu.Lock()
	defer m.mu.Unlock()

	out := map[string]netip.AddrPort{}
	for name, p := range m.peers {
		if p.published.IsValid() {
			out[name] = p.published
		}
	}
	return out
}

// publish requests a round if this node is a relay, and has something new to say about the public endpoints of its peers.
//
// All nodes fetch each change, and try new paths. So the relay of a large mesh collects changes, and ignores short outages.
func (m *Mesh) publish(now time.Time) {
	if now.Sub(m.published) < time.Duration(restsAmong(len(m.peers)))*activeInterval {
		return
	}

	for _, p := range m.peers {
		isUp := p.paths.direct.isUp(now)
		if !isUp && now.Sub(p.paths.direct.answered) < 2*p.paths.rested(standbyInterval) {
			continue
		}

		var at netip.AddrPort
		isBehindNAT := p.endpoint != p.punch.there.own || (m.isForwarded && p.endpoint.Addr().IsPrivate())
		if m.isRelay && isUp && isBehindNAT {
			at = p.endpoint
		}

		if at != p.published {
			p.published = at
			m.published = now
			m.kick()
		}
	}
}
