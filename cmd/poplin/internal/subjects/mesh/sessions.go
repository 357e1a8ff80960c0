package mesh

import (
	"errors"
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
)

const (
	// silentAfter is how long a session that is needed may receive nothing. The end that goes second waits secondDelay more.
	silentAfter = 2 * time.Second
	secondDelay = 1250 * time.Millisecond
	// unreachableRestart is the pause between further restarts. Peers at other sites never answer at their private addresses,
	// and WireGuard repeats its handshake every five seconds by itself.
	unreachableRestart = time.Minute
	// nextWayAfter is that pause if there is another way to call the peer.
	nextWayAfter = 4750 * time.Millisecond
)

// reading has the sessions of both devices.
type reading struct {
	first, second  map[string]wireguard.Session
	at, redirected time.Time
}

// refresh reads the devices, which have their own lock. A round may hold that for a while.
//
// Many sessions are costly to read, so the reading then rests as the pings do, except while a handshake is expected.
func (r *reading) refresh(devices *wireguard.Target, now time.Time) error {
	rest := time.Duration(restsAmong(len(r.second))) * hurriedInterval
	if now.Sub(r.at) < rest && r.at.Sub(r.redirected) >= punchStep {
		return nil
	}

	first, errFirst := devices.Sessions(compile.WireGuardDevice)
	second, errSecond := devices.Sessions(object.RelayDevice)
	if err := errors.Join(errFirst, errSecond); err != nil {
		return err
	}

	*r = reading{first: first, second: second, at: now, redirected: r.redirected}
	return nil
}

// address returns the peer's address on a path; see schema.MeshAddress.
func (p *peer) address(via string) netip.Addr {
	if p.addresses == nil {
		p.addresses = map[string]netip.Addr{}
	}
	if !p.addresses[via].IsValid() {
		p.addresses[via] = schema.MeshAddress(p.name, via)
	}
	return p.addresses[via]
}

// silenceLimit returns how long a session on a path may receive nothing. A restart loses the packets that are under way.
func (p *peer) silenceLimit(path pings) time.Duration {
	limit := silentAfter + path.trip + p.paths.slack
	if p.goesFirst {
		return limit
	}
	return limit + secondDelay
}

// relayedLimit returns how long the second session may receive nothing while it is in use.
func (p *peer) relayedLimit() time.Duration {
	return p.silenceLimit(p.paths.inUse(p.choice)) + p.paths.rested(activeInterval)
}

// directLimit returns how long the direct session may receive nothing.
func (p *peer) directLimit(s wireguard.Session) time.Duration {
	limit := p.silenceLimit(p.paths.direct)
	isUnreachable := p.directSilence.restarts > 0 && !p.isRelay

	switch {
	case isUnreachable && (len(p.calls.ways) > 1 || p.isSought()):
		return max(limit, nextWayAfter)
	case isUnreachable:
		return unreachableRestart
	case p.isRelay && s.Received == 0 && p.calls.isUnlikely():
		return lostAfter + p.paths.direct.trip + p.paths.slack
	case p.isRelay || s.Received > 0:
		// The line may have become slow since the last answer. At a start, only a relay gets that time: hole punching waits for a restart.
		return limit + maxTrip - silentAfter + p.paths.rested(activeInterval)
	}
	return limit
}

// tendDirect restarts the direct session if it is silent. That also takes it back to the peer's own addresses, which ends an
// attempt at its public endpoint: WireGuard would repeat that handshake for 90 s.
func (p *peer) tendDirect(s wireguard.Session, todo *actions, now time.Time) {
	p.endpoint = s.Endpoint
	p.paths.hear(s.Received, now)

	isFine := p.paths.direct.isUp(now) && !p.paths.direct.isLate(now)
	if isFine {
		p.calls.follow(s.Endpoint, now)
		p.calls.checkPort(s.Endpoint, p.paths.direct)
	} else if s.Received > 0 && p.directSilence.received == 0 {
		p.paths.direct.sent = time.Time{} // a handshake has arrived
	}

	var restart bool
	p.directSilence, restart = p.directSilence.update(s.Received, isFine, p.directLimit(s), now)

	switch to := p.punch.next(p.directSilence, now); {
	case to.IsValid():
		p.directSilence = silence{since: now}
		if to == p.punch.freshEndpoint(now) {
			todo.mirrors = append(todo.mirrors, mirror{p, p.localPort, to})
		}
		p.moveDirect(to, true, todo)

	case restart && p.isSought() && p.calls.restarts%searchEvery == searchEvery-1:
		p.calls.restarts++
		p.moveDirect(allHosts(p.localPort), true, todo)

	case restart:
		p.calls.retry(s.Established, now)
		fallthrough

	case (p.isRelay || p.calls.isChecking()) && p.calls.reconsider(p.paths.direct, now):
		if f, isNeeded := p.calls.flow(p.localPort); isNeeded {
			todo.flows = append(todo.flows, peerFlow{p, f})
		}
		p.moveDirect(p.calls.current().to, restart, todo)
	}
}

// moveDirect sends the direct session to an endpoint, and pings it at once. After a restart, that starts the handshake.
func (p *peer) moveDirect(to netip.AddrPort, restart bool, todo *actions) {
	todo.redirects = append(todo.redirects, redirect{device: compile.WireGuardDevice, key: p.key, to: to, restart: restart})
	p.paths.direct.sent = time.Time{}
}

// tendRelayed moves the second session to the chosen relay, and restarts it if it is silent although that relay works.
func (p *peer) tendRelayed(s wireguard.Session, port uint16, todo *actions, now time.Time) {
	to := netip.AddrPortFrom(p.address(p.relays[p.choice.relay]), port)
	isNeeded := p.choice.kind == relayed && !p.paths.inUse(p.choice).isLate(now) && !p.paths.isResting

	// A peer that sends through a relay has lost the direct path. The answers to its first connection must not wait for the next ping.
	if p.paths.isResting && p.choice.kind == direct && s.Received > p.relayedSilence.received {
		p.paths.direct.sent = time.Time{}
	}

	var restart bool
	p.relayedSilence, restart = p.relayedSilence.update(s.Received, !isNeeded, p.relayedLimit(), now)

	// A handshake that went to another relay would be repeated only after five seconds.
	restart = restart || to != s.Endpoint && !s.Established
	if restart || to != s.Endpoint {
		todo.redirects = append(todo.redirects, redirect{object.RelayDevice, p.key, to, restart})
	}
}

// ping adds the pings that are due.
func (p *peer) ping(todo *actions, now time.Time) {
	pingDirect, relays := p.paths.due(p.choice, now)
	if p.paths.isResting {
		pingDirect, relays = p.paths.dueAtRest(p.choice, p.goesFirst, now)
	}

	if pingDirect {
		p.paths.direct = p.paths.direct.afterPing(now)
		todo.pings = append(todo.pings, p.address(p.name))
	}

	for _, i := range relays {
		if p.choice.kind == relayed && i == p.choice.relay {
			todo.pings = append(todo.pings, p.carriagePings()...)
		} else {
			todo.pings = append(todo.pings, p.address(p.relays[i]))
		}
		p.paths.relays[i] = p.paths.relays[i].afterPing(now)
	}
}
