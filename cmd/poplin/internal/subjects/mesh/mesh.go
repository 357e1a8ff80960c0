// Package mesh chooses the path to each peer of a mesh: direct, or through a relay.
//
// Package compile creates a session and an address for every path, from the documents alone. This package pings
// those addresses, and decides by the answers:
//
//	pings ──▶ choose ──▶ direct or relayed ──▶ a round changes the routes
//	                └──▶ which relay ────────▶ the endpoint of the second session moves
//
// The peer's kernel answers the pings, so a path stays up while its daemon is stopped. They also keep the mappings
// of NAT routers open. Each end chooses for itself, because both sessions are always accepted.
//
// The relay in use must also carry a ping inside the second session, as it does traffic. Otherwise the next one gets its turn.
// A path that loses many pings yields to a relay that loses none.
//
// While the overlay carries no traffic, paths that work get few pings; see rest.go. The first packet of a pod ends that.
//
// While a direct path is down, calls.go tries the peer's own endpoints in turn, and punch.go those at which relays
// see it. Both also try fresh ports. That touches only the direct session, so relayed traffic goes on.
package mesh

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/overlay/probe"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema/wake"
)

// Mesh follows the paths to all peers. Without a mesh in the documents it is idle. It is safe for concurrent use.
type Mesh struct {
	devices *wireguard.Target
	log     *slog.Logger
	kick    func()
	wake    chan struct{}

	mu      sync.Mutex
	peers   map[string]*peer
	port    uint16 // of the sessions through relays
	ipv6MTU int    // see mtuOverIPv6
	// isRelay says that this node is a relay, and isForwarded that it is called through its router.
	isRelay, isForwarded bool
	// pingErr says why this node cannot send pings. All paths are then unknown.
	pingErr error
	// router is the last known one of this host; see AddRouters.
	router string
	// ownSite tells neighbours from peers at other sites.
	ownSite siteAddresses

	// allowance is probe.Allowance, and stepped the time of the last step.
	allowance func() time.Duration
	stepped   time.Time
	// hasNoTraffic says that the overlay is idle; see SetIdle.
	hasNoTraffic bool
	// published is when the result of Seen last changed.
	published time.Time
}

// peer is another node with a daemon.
type peer struct {
	name, key   string
	isRelay     bool
	relays      []string // between the two nodes, in the order of paths.relays
	mayShareLAN bool
	// goesFirst says that this node restarts a silent session before the peer does, so that their handshakes do not cross.
	goesFirst bool

	addresses map[string]netip.Addr // see address

	paths  paths
	choice choice
	// route is the last kind of path other than none, or "".
	route pathKind
	// routeMTU is Mesh.ipv6MTU if that path uses IPv6, or else 0.
	routeMTU int

	endpoint                      netip.AddrPort // of the direct session
	directSilence, relayedSilence silence
	carriage                      carriage
	quality                       quality

	localPort uint16 // of this node's direct sessions
	calls     calls
	punch     punch
	neighbour neighbour
	published netip.AddrPort // see Mesh.Seen
	mismatch  string         // of either end; see advertiseMismatch
}

// New returns a Mesh that calls kick when a route has to change.
func New(devices *wireguard.Target, log *slog.Logger, kick func()) *Mesh {
	return &Mesh{devices: devices, log: log, kick: kick, wake: make(chan struct{}, 1), allowance: probe.Allowance}
}

// Prepare takes the peers from the documents of a round.
func (m *Mesh) Prepare(in round.Inputs, result round.Result) {
	m.mu.Lock()
	defer m.mu.Unlock()

	c, before := in.Revision.Config, m.peers
	self := c.Node(in.Node)
	if m.peers = nil; !c.Cluster.Overlay.Mesh || self == nil {
		return
	}

	m.peers, m.port = map[string]*peer{}, c.Cluster.Overlay.RelayPort()
	m.isRelay = self.Relay
	m.isForwarded = isForwarded(self)
	m.ipv6MTU = mtuOverIPv6(result)

	all, here := c.Relays(), sight(c, result, in.Node)
	ownMismatch := advertiseMismatch(c, result.View, self)
	m.ownSite = siteAddressesOf(in, result, self, here)

	for _, n := range c.Nodes {
		name := n.Meta.Name.Name
		if n == self || n.External {
			continue
		}

		p := before[name]
		if p == nil {
			p = &peer{name: name, choice: choice{kind: noPath, since: time.Now()}}
		}

		p.key, p.isRelay = n.PublicKey, n.Relay
		p.goesFirst = n.Relay && !self.Relay || n.Relay == self.Relay && in.PublicKey < n.PublicKey
		p.setRelays(slices.DeleteFunc(slices.Clone(all), func(relay string) bool { return relay == name || relay == in.Node }))
		m.peers[name] = p

		if p.paths.rests = 0; !n.Relay {
			p.paths.rests = restsAmong(len(c.Nodes) - 1)
		}

		// A relay keeps its port towards other nodes. They call it, and vary their own.
		p.localPort = c.Cluster.Overlay.Port
		p.calls.setEndpoints(endpointsOf(c.Cluster, result, name), n.Relay || !self.Relay)
		p.calls.exempt(m.ownSite)

		p.mayShareLAN = mayShareLAN(result, name)

		there := sight(c, result, name)
		if self.Relay || n.Relay { // a relay has an open port, and its sessions carry the traffic of others
			p.punch, there.public = punch{}, nil
		}
		p.punch.nodes, p.punch.goesFirst = [2]string{in.Node, name}, p.goesFirst
		p.punch.locate(here, there, time.Now())
		p.mismatch = cmp.Or(advertiseMismatch(c, result.View, n), ownMismatch)
	}
	wake.Signal(m.wake)
}

// setRelays keeps what is known about the relays that stay.
func (p *peer) setRelays(relays []string) {
	histories, chosen := make([]pings, len(relays)), 0
	for i, name := range relays {
		if old := slices.Index(p.relays, name); old >= 0 {
			histories[i] = p.paths.relays[old]
			if old == p.choice.relay {
				chosen = i
			}
		}
	}
	p.relays, p.paths.relays, p.choice.relay = relays, histories, chosen
}

func (m *Mesh) isIdle() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.peers) == 0
}

// Run pings and chooses until ctx ends.
func (m *Mesh) Run(ctx context.Context) error {
	for {
		for m.isIdle() {
			if !wake.Wait(ctx, m.wake) {
				return nil
			}
		}

		pinger, err := openPinger()
		if m.setPingError(err); err == nil {
			m.serve(ctx, pinger)
		}

		if !wake.Wait(ctx, time.After(activeInterval)) {
			return nil
		}
	}
}

func (m *Mesh) setPingError(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if err != nil && m.pingErr == nil {
		m.log.Error("cannot ping the paths of the mesh, so no route changes", "error", err)
	}
	m.pingErr = err
}

// serve works as long as there is a mesh, and then closes the pinger.
func (m *Mesh) serve(ctx context.Context, pinger *pinger) {
	var listening sync.WaitGroup
	listening.Go(func() {
		pinger.listen(func(from netip.Addr, trip time.Duration) { m.onAnswer(from, trip, time.Now()) })
	})
	defer listening.Wait()
	defer pinger.close()

	var last reading
	for ticks := time.Tick(hurriedInterval); !m.isIdle() && wake.Wait(ctx, ticks); {
		if last.refresh(m.devices, time.Now()) != nil {
			continue // the rounds report that
		}

		todo := m.step(last.first, last.second, time.Now())
		if len(todo.redirects) > 0 {
			last.redirected = time.Now()
		}

		for _, mirror := range todo.mirrors {
			m.openMirror(mirror)
		}
		for _, f := range todo.flows {
			if err := f.replace(); err != nil {
				m.log.Debug("cannot change the port for a call", "endpoint", f.to, "error", err)
			}
		}
		for _, r := range todo.redirects {
			if err := m.devices.Redirect(r.device, r.key, r.to, r.restart); err != nil {
				m.log.Warn("cannot move a session of the mesh", "error", err)
			}
		}
		for _, to := range todo.pings {
			pinger.send(to)
		}
	}
}

// openMirror calls mirrorPort, and keeps its error for status.
func (m *Mesh) openMirror(mirror mirror) {
	err := mirrorPort(mirror.local, mirror.to)
	if err != nil {
		m.log.Debug("cannot use a fresh port for a direct path", "error", err)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	mirror.peer.punch.mirrorErr = err
}

// onAnswer records the answer to a ping, for each path that it has tested.
func (m *Mesh) onAnswer(from netip.Addr, trip time.Duration, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, p := range m.peers {
		if from == p.address("") && p.carriage.spared.IsValid() && !p.paths.inUse(p.choice).waiting.IsZero() {
			m.recordAnswer(p.carriage.spared, trip, now)
		}
	}
	m.recordAnswer(from, trip, now)
}

// recordAnswer records an answer of one path, unless its ping has waited for a handshake. The caller holds the lock.
func (m *Mesh) recordAnswer(from netip.Addr, trip time.Duration, now time.Time) {
	m.rateAnswer(from, trip, now)
	if _, slack := m.slack(now); trip >= maxTrip+slack {
		return
	}

	for _, p := range m.peers {
		if from == p.address("") {
			p.onCarried()
		}
		if from == p.address(p.name) {
			p.paths.direct = p.paths.direct.afterAnswer(now, trip)
		}
		for i, relay := range p.relays {
			if from == p.address(relay) {
				p.paths.relays[i] = p.paths.relays[i].afterAnswer(now, trip)
			}
		}
	}
}

// actions are the effects of a step.
type actions struct {
	mirrors   []mirror
	flows     []peerFlow
	redirects []redirect
	pings     []netip.Addr
}

// mirror has the arguments of mirrorPort, and the peer that needs it.
type mirror struct {
	peer  *peer
	local uint16
	to    netip.AddrPort
}

// peerFlow is a flow, and the peer that needs it.
type peerFlow struct {
	peer *peer
	flow
}

// disturbs reports whether another peer answers at the endpoint of a flow. Nodes behind one router share its address.
func (m *Mesh) disturbs(f peerFlow) bool {
	for _, p := range m.peers {
		if p != f.peer && p.endpoint == f.to && p.paths.direct.isUp(m.stepped) {
			return true
		}
	}
	return false
}

// redirect has the arguments of wireguard.Target.Redirect.
type redirect struct {
	device, key string
	to          netip.AddrPort
	restart     bool
}

// step chooses all paths. first and second are the sessions of the two devices.
func (m *Mesh) step(first, second map[string]wireguard.Session, now time.Time) actions {
	m.mu.Lock()
	defer m.mu.Unlock()

	var todo actions
	apart, byRelay := m.slack(now)

	for _, name := range slices.Sorted(maps.Keys(m.peers)) {
		p := m.peers[name]
		before := p.choice

		slack := byRelay
		if before.kind == direct && !p.isRelay {
			slack = apart
		}
		p.paths.allow(slack, m.stepped)

		// The peer's packets move the second session to the relay that the peer has chosen.
		session, hasSession := second[p.key]
		if i := slices.IndexFunc(p.relays, func(r string) bool { return p.address(r) == session.Endpoint.Addr() }); i >= 0 {
			p.followRelay(i)
		}
		m.leaveDeadRelay(p, now)

		p.choice = avoidLoss(p.choice, choose(p.choice, p.paths, now), p.paths, now)
		p.paths.isResting = m.mayRest(p, now)
		p.judgeRelay(before, min(now.Sub(m.stepped), activeInterval), now) // a pause of this host is no fault of a relay

		if p.choice.kind != before.kind {
			m.log.Info("path changed", "node", name, "path", p.describe().String())
			if (p.choice.kind == relayed && !p.endsShortGap(before, now)) || before.kind == direct {
				p.punch.begin(now)
			}
		}

		if s, found := first[p.key]; found {
			p.tendDirect(s, &todo, now)
		}
		if hasSession && len(p.relays) > 0 {
			p.tendRelayed(session, m.port, &todo, now)
		}
		p.ping(&todo, now)
		m.reroute(p)
		m.watchNeighbour(p, now)
	}

	m.publish(now)
	m.stepped = now
	todo.flows = slices.DeleteFunc(todo.flows, m.disturbs)
	return todo
}

// Components returns the parts that work beside the rounds.
func (m *Mesh) Components(twins *Twins, clients ClientSessions) []contract.Component {
	return []contract.Component{
		{Run: m.Run, Prepare: m.Prepare, Problems: m.Problems, Describe: m.Describe},
		{Run: twins.Run, Problems: twins.Problems},
		{Describe: clients.Describe},
	}
}
