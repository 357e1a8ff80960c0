package mesh

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
)

// noRouter stands for the router of a link without a default route, such as the private network of rented servers.
const noRouter = "none"

// maxRouters keeps the record small.
const maxRouters = 8

// neighbour has what shows that a peer is on this node's LAN.
type neighbour struct {
	// at is the address of a steady direct path. By then the record of a peer that has moved has arrived.
	at netip.Addr
	// router is the peer's own, if it is on the LAN. It stays while the peer is down.
	router string
}

// AddRouters sets Inputs.Routers, after the members.
//
// The MAC address of its router identifies a LAN, whatever the public address is and whichever nodes are up. A LAN may have
// several routers, so a node adds those of the peers that WireGuard has authenticated on the same link.
func (m *Mesh) AddRouters(in *round.Inputs, readGateway func(links []string) (_ net.HardwareAddr, isKnown bool)) {
	links := poolLinks(in)
	if len(links) == 0 || !in.Revision.Config.Roams(in.Node) {
		return
	}

	found := ""
	switch mac, isKnown := readGateway(links); {
	case mac != nil:
		found = routerDigest(in.Node, mac)
	case isKnown:
		found = noRouter
	}
	in.Routers = m.listRouters(in, found)
}

// poolLinks returns the links that have the network of a load-balancer pool.
func poolLinks(in *round.Inputs) []string {
	var out []string
	for _, pool := range in.Revision.Config.Cluster.LoadBalancerCIDRs {
		if link, onLink := in.LinkTo(pool.First); onLink && !slices.Contains(out, link) {
			out = append(out, link)
		}
	}
	return out
}

// listRouters returns record.Info.Routers. found is the router of this host, or "" if that is unknown.
func (m *Mesh) listRouters(in *round.Inputs, found string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()

	// A router that restarts is still the same one.
	hasMoved := found != "" && found != m.router && (found != noRouter || m.router == "")
	if hasMoved {
		m.router = found
	}

	var out []string
	add := func(router string) {
		if router != "" && router != noRouter && !slices.Contains(out, router) {
			out = append(out, router)
		}
	}
	add(m.router)

	links := poolLinks(in)
	for _, member := range in.Members.Peers {
		p := m.peers[member.Name]
		if p == nil {
			continue
		}

		if hasMoved || (len(member.Routers) > 0 && member.Routers[0] != p.neighbour.router) {
			p.neighbour.router = ""
		}

		// A router that masquerades a forwarded port gives remote peers an address on the link, but not their own.
		link, onLink := in.LinkTo(p.neighbour.at)
		isNeighbour := onLink && slices.Contains(links, link) && slices.Contains(member.Underlay, p.neighbour.at)
		if isNeighbour && member.State == record.Alive && len(member.Routers) > 0 {
			p.neighbour.router = member.Routers[0]
		}
		add(p.neighbour.router)
	}

	if len(out) == 0 && m.router == noRouter {
		return []string{noRouter}
	}
	return out[:min(len(out), maxRouters)]
}

// watchNeighbour requests a round when a direct path has become steady, if this node publishes routers.
func (m *Mesh) watchNeighbour(p *peer, now time.Time) {
	var at netip.Addr
	if path := p.paths.direct; path.isUp(now) && path.answered.Sub(path.upSince) >= steadyAfter {
		at = p.endpoint.Addr()
	}

	if at != p.neighbour.at && at.IsValid() && m.router != "" {
		m.kick()
	}
	p.neighbour.at = at
}

// routerDigest returns an entry of record.Info.Routers. The virtual addresses of VRRP, CARP and HSRP repeat at other
// sites, so each node gets its own digest for them.
func routerDigest(node string, mac net.HardwareAddr) string {
	text := mac.String()
	if bytes.HasPrefix(mac, []byte{0, 0, 0x5e}) || bytes.HasPrefix(mac, []byte{0, 0, 0x0c}) {
		text += node
	}

	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:4])
}
