package mesh

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
)

const ownPort = 51820

// internet is a mesh in memory: two sites without a direct path, and relays. Each node's key is its name.
type internet struct {
	now    time.Time
	sites  [2]*site
	relays []record.Peer
}

// site is a node with both families, its WireGuard devices and its router.
type site struct {
	*Mesh
	name     string
	sessions map[string]map[string]wireguard.Session // by device and key
	ports    map[netip.AddrPort]uint16               // the public ports of its flows
	pings    int

	unreachable  map[netip.AddrPort]bool
	onlyPings    map[string]bool // relays that drop this site's second session
	blocksPort   bool            // the provider drops packets from ownPort
	lacksNAT     bool
	untranslated map[flow]time.Time // flows that began without NAT, and their last packets
}

func newInternet(relays int) *internet {
	w := &internet{now: time.Now()}
	c := &schema.Config{Cluster: &schema.Cluster{Overlay: schema.Overlay{Mesh: true, Port: ownPort}}}
	enroll := func(name string, isRelay bool) {
		n := &schema.Node{PublicKey: name, Relay: isRelay}
		n.Name.Name = name
		c.Nodes = append(c.Nodes, n)
	}

	enroll("home", false)
	enroll("office", false)
	for i := range relays {
		w.relays = append(w.relays, record.Peer{Name: fmt.Sprint("vps-", i), Endpoints: []netip.AddrPort{
			netip.MustParseAddrPort(fmt.Sprintf("203.0.113.%d:4500", i+1)), netip.MustParseAddrPort(fmt.Sprintf("[2001:db8::%d]:4500", i+1)),
		}})
		enroll(w.relays[i].Name, true)
	}

	for i, name := range []string{"home", "office"} {
		s := &site{
			Mesh: New(nil, slog.New(slog.DiscardHandler), func() {}), name: name, ports: map[netip.AddrPort]uint16{},
			sessions: map[string]map[string]wireguard.Session{
				compile.WireGuardDevice: {}, object.RelayDevice: {c.Nodes[1-i].PublicKey: {}},
			},
			unreachable: map[netip.AddrPort]bool{}, onlyPings: map[string]bool{}, untranslated: map[flow]time.Time{},
		}
		for _, r := range w.relays {
			s.sessions[compile.WireGuardDevice][r.Name] = wireguard.Session{Endpoint: r.Endpoints[0]}
		}

		host := compile.Host{Node: name, PublicKey: name}
		host.Underlay.Addresses = []netip.Addr{netip.MustParseAddr("192.168.1.10"), netip.MustParseAddr("2001:db8:1::10")}
		host.Underlay.MTU = 1500

		result := round.Result{Result: compile.Result{MTU: 1440}, Host: host, View: view.View{Peers: w.relays}}
		s.Prepare(round.Inputs{Host: host, Revision: &revision.Revision{Config: c}}, result)
		w.sites[i] = s
	}
	return w
}

// run lets time pass, and returns for how long of it the sites did not reach each other.
func (w *internet) run(d time.Duration) (outage time.Duration) {
	for range d / hurriedInterval {
		w.now = w.now.Add(hurriedInterval)
		for i, s := range w.sites {
			w.step(s, w.sites[1-i])
		}

		if !w.works() {
			outage += hurriedInterval
		}
	}
	return outage
}

func (w *internet) step(s, other *site) {
	todo := s.step(s.sessions[compile.WireGuardDevice], s.sessions[object.RelayDevice], w.now)
	for _, f := range todo.flows {
		s.ports[f.to] = f.public
	}

	for _, r := range todo.redirects {
		session := s.sessions[r.device][r.key]
		if r.restart {
			session = wireguard.Session{}
		}
		session.Endpoint = r.to
		s.sessions[r.device][r.key] = session
	}

	for _, to := range todo.pings {
		if s.pings++; w.ping(s, other, to) {
			s.onAnswer(to, time.Millisecond, w.now)
		}
	}
}

// ping reports whether an address of the mesh answers.
func (w *internet) ping(s, other *site, to netip.Addr) bool {
	for _, r := range w.relays {
		switch to {
		case s.peers[r.Name].address(r.Name):
			return w.call(s, r.Name)
		case s.peers[other.name].address(r.Name):
			return w.call(s, r.Name) && w.isConnected(other, r.Name)
		}
	}
	return to == s.peers[other.name].address("") && w.send(s, other) && w.send(other, s)
}

func (s *site) flowTo(relay string) flow {
	to := s.sessions[compile.WireGuardDevice][relay].Endpoint
	return flow{public: cmp.Or(s.ports[to], ownPort), to: to}
}

func (w *internet) isStuck(s *site, f flow) bool {
	return f.to.Addr().Is4() && (s.lacksNAT || w.now.Sub(s.untranslated[f]) < 30*time.Second)
}

func (w *internet) isConnected(s *site, relay string) bool {
	f := s.flowTo(relay)
	return !s.unreachable[f.to] && !w.isStuck(s, f) && (!s.blocksPort || f.public != ownPort)
}

// call sends a packet in the direct session with a relay, and reports whether that answers.
func (w *internet) call(s *site, relay string) bool {
	f := s.flowTo(relay)
	if w.isStuck(s, f) {
		s.untranslated[f] = w.now
	}
	if !w.isConnected(s, relay) {
		return false
	}

	s.receive(compile.WireGuardDevice, relay, f.to)
	return true
}

func (s *site) receive(device, key string, from netip.AddrPort) {
	s.sessions[device][key] = wireguard.Session{Endpoint: from, Established: true, Received: s.sessions[device][key].Received + 1}
}

// carrier returns the relay that would deliver a packet of the second session, or "".
func (w *internet) carrier(from, to *site) string {
	p, endpoint := from.peers[to.name], from.sessions[object.RelayDevice][to.name].Endpoint
	i := slices.IndexFunc(p.relays, func(relay string) bool { return p.address(relay) == endpoint.Addr() })

	if i < 0 || p.route != relayed || from.onlyPings[p.relays[i]] || !w.isConnected(from, p.relays[i]) || !w.isConnected(to, p.relays[i]) {
		return ""
	}
	return p.relays[i]
}

// send sends a packet in the second session. Its receiver roams to the relay that has brought it.
func (w *internet) send(from, to *site) bool {
	relay := w.carrier(from, to)
	if relay != "" {
		to.receive(object.RelayDevice, from.name, netip.AddrPortFrom(to.peers[from.name].address(relay), ownPort+1))
	}
	return relay != ""
}

func (w *internet) works() bool {
	return w.carrier(w.sites[0], w.sites[1]) != "" && w.carrier(w.sites[1], w.sites[0]) != ""
}

// hasPath is the model: some relay carries all packets, and both sites can call it in some way.
func (w *internet) hasPath() bool {
	return slices.ContainsFunc(w.relays, func(r record.Peer) bool {
		return !slices.ContainsFunc(w.sites[:], func(s *site) bool {
			hasIPv4 := !s.unreachable[r.Endpoints[0]] && !s.lacksNAT
			hasIPv6 := !s.unreachable[r.Endpoints[1]] && !s.blocksPort
			return s.onlyPings[r.Name] || (!hasIPv4 && !hasIPv6)
		})
	})
}
