package mesh

import (
	"cmp"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
)

// AddPaths adds what the routes to the peers depend on. The measured MTUs must be there already.
func (m *Mesh) AddPaths(in *round.Inputs) {
	in.Relayed = m.Relayed()

	m.mu.Lock()
	defer m.mu.Unlock()

	for name, p := range m.peers {
		if p.routeMTU == 0 {
			continue
		}

		if in.PathMTUs == nil {
			in.PathMTUs = map[string]int{}
		}
		in.PathMTUs[name] = min(p.routeMTU, cmp.Or(in.PathMTUs[name], p.routeMTU))
	}
}

// Relayed returns round.Inputs.Relayed. A peer without a path keeps its route.
func (m *Mesh) Relayed() map[string]bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	var out map[string]bool
	for name, p := range m.peers {
		if out == nil {
			out = map[string]bool{}
		}
		if p.route != "" {
			out[name] = p.route == relayed
		}
	}
	return out
}

// reroute requests a round if the route to a peer no longer suits its path.
func (m *Mesh) reroute(p *peer) {
	var mtu int
	if p.choice.kind == direct && p.endpoint.Addr().Is6() {
		mtu = m.ipv6MTU
	}

	if p.choice.kind != noPath && (p.choice.kind != p.route || mtu != p.routeMTU) {
		p.route = p.choice.kind
		p.routeMTU = mtu
		m.kick()
	}
}

// mtuOverIPv6 returns the largest packet that a tunnel over IPv6 carries without fragments, or 0 if those of pods all fit.
func mtuOverIPv6(result round.Result) int {
	mtu := result.Host.Underlay.MTU - compile.OuterHeaders(schema.BackendWireGuard, true)
	if mtu <= 0 || mtu >= result.MTU {
		return 0
	}
	return mtu &^ 15 // WireGuard pads to a multiple of 16 bytes
}

// AnswersDirectly reports whether the pings of the direct path to a node return.
func (m *Mesh) AnswersDirectly(node string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	p := m.peers[node]
	return p != nil && p.paths.direct.isUp(m.stepped)
}
