package mesh

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// reportAfter is how long a relay must not answer to be a problem. A restart of its daemon takes less.
const reportAfter = 5 * time.Second

// detourAfter is how long a peer without a path must stay alive to show that others reach it. Gossip notices a failure sooner.
const detourAfter = 20 * time.Second

// maxRestarts is how often a second session is restarted in vain until its path counts as missing, although the relay answers.
const maxRestarts = 3

func (p *peer) describe() *api.Path {
	if p.isUncarried() || (p.choice.kind == relayed && p.relayedSilence.restarts >= maxRestarts) {
		return &api.Path{Kind: string(noPath)}
	}

	path := &api.Path{Kind: string(p.choice.kind), RoundTrip: p.paths.inUse(p.choice).trip.Seconds()}
	if p.choice.kind == relayed && p.choice.relay < len(p.relays) {
		path.Relay = p.relays[p.choice.relay]
		path.Reason = p.punch.reason(p.name)
		if p.paths.direct.loss.isHigh && p.paths.direct.isUp(p.paths.direct.sent) {
			path.Reason = "that path loses packets"
		} else if p.mismatch != "" {
			path.Reason += "; " + p.mismatch
		}
	}
	if p.choice.kind == direct {
		path.Endpoint = p.endpoint
	}
	return path
}

// advertiseMismatch describes a node that the relays see at another public address than it advertises, or returns "".
// That happens if the provider changes the address of a router with a forwarded port.
//
// A relay publishes nothing about a node that it sees at the advertised endpoint, so a silent one counts as agreeing.
func advertiseMismatch(c *schema.Config, v view.View, n *schema.Node) string {
	name, advertised := n.Meta.Name.Name, n.Advertise.Addr()
	if !advertised.IsValid() || advertised.IsPrivate() || slices.Contains(n.Addresses, advertised) {
		return ""
	}

	var other netip.Addr
	for _, relayName := range c.Relays() {
		relay := v.Peer(relayName)
		if relay == nil || relay.State != record.Alive || relayName == name {
			continue
		}

		switch seen := relay.Seen[name].Addr(); {
		case !seen.IsValid() || seen == advertised:
			return ""
		case !seen.IsPrivate() && seen.Is4() == advertised.Is4():
			other = seen
		}
	}

	if !other.IsValid() {
		return ""
	}
	return fmt.Sprintf("Node %s has %s in advertise, but relays see it at %s", name, advertised, other)
}

// Describe adds the paths to the peers.
func (m *Mesh) Describe(s *api.Status, _ round.Snapshot) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for i := range s.Peers {
		p := m.peers[s.Peers[i].Name]
		if p == nil || m.pingErr != nil {
			continue
		}

		s.Peers[i].Path = p.describe()
		if relay := m.peers[s.Peers[i].Path.Relay]; relay != nil {
			s.Peers[i].Path.Endpoint = relay.endpoint
		}
	}
}

// Explain adds a note for each node that the packet would reach through a relay, or not at all.
func (m *Mesh) Explain(trace *api.PacketExplanation) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, way := range trace.Paths {
		p := m.peers[way.Endpoint.Node]
		if p == nil || m.pingErr != nil || way.Link != compile.WireGuardDevice && way.Link != object.RelayDevice {
			continue
		}

		var note string
		switch path := p.describe(); pathKind(path.Kind) {
		case relayed:
			note = fmt.Sprintf("packets to %s go through the relay %s", p.name, path.Relay)
		case noPath:
			note = fmt.Sprintf("no path to %s answers; see `poplin status peers`", p.name)
		}

		if note != "" && !slices.Contains(trace.Notes, note) {
			trace.Notes = append(trace.Notes, note)
		}
	}
}

// Problems reports why paths are missing.
func (m *Mesh) Problems(snap round.Snapshot) []record.Problem {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.pingErr == nil || len(m.peers) == 0 {
		return slices.Concat(m.relayProblems(snap), m.carriageProblems(), m.lossProblems(), m.portProblems())
	}

	return []record.Problem{{
		Code: "paths-untested", Subject: "host",
		What:   "this node cannot ping the paths of the mesh, so it never changes to another one: " + m.pingErr.Error(),
		Remedy: "let the daemon open raw sockets (CAP_NET_RAW)",
	}}
}

// relayProblems reports the relays that this node does not reach directly, and so cannot use. That is critical if none is left.
func (m *Mesh) relayProblems(snap round.Snapshot) []record.Problem {
	var lost, cutOff []string
	hasRelay := false
	for name, p := range m.peers {
		isLost := p.choice.kind != direct && !p.paths.direct.isUp(m.stepped) && time.Since(p.choice.since) >= reportAfter
		switch {
		case p.isRelay && isLost:
			lost = append(lost, name)
		case p.isRelay:
			hasRelay = true
		case p.choice.kind == noPath && isLost:
			cutOff = append(cutOff, name)
		}
	}

	slices.Sort(lost)
	slices.Sort(cutOff)
	c := snap.Inputs.Revision.Config

	if len(cutOff) > 0 && len(c.Relays()) == 0 {
		return []record.Problem{{
			Code: "relay-unreachable", Subject: "peers",
			What:   fmt.Sprintf("there is no direct path to %s, and the mesh has no relay", record.JoinNames(cutOff)),
			Remedy: "if such a node runs behind NAT, set relay: true in a Node that all others reach",
		}}
	}
	if len(m.peers) > 0 && len(cutOff)+len(lost) == len(m.peers) && slices.Contains(c.Relays(), snap.Inputs.Node) {
		return []record.Problem{{
			Code: "relay-unreachable", Subject: "peers", What: "this node is a relay, and no other node reaches it",
			Remedy: fmt.Sprintf("if the other nodes run and are online, open UDP port %d in front of this host or forward the advertised "+
				"port to it, and check the address in its Node", c.Cluster.Overlay.Port),
		}}
	}
	if len(lost) == 0 {
		return nil
	}

	isCritical := !hasRelay && !slices.Contains(c.Relays(), snap.Inputs.Node)

	what := fmt.Sprintf("the relay %s does not answer directly", record.JoinNames(lost))
	if isCritical {
		what = fmt.Sprintf("no relay answers (%s)", record.JoinNames(lost))
	}
	if isCritical && len(cutOff) > 0 {
		what += ", so there is no path to " + record.JoinNames(cutOff)
	}

	// Gossip takes detours that traffic cannot take, so both ends of such a gap stay alive.
	isDown := func(name string) bool {
		p := snap.Result.View.Peer(name)
		return p == nil || p.State != record.Alive || time.Since(m.peers[name].choice.since) < detourAfter
	}
	if alive := slices.DeleteFunc(cutOff, isDown); !isCritical && len(alive) > 0 {
		isCritical = true
		what += ", and no other relay reaches " + record.JoinNames(alive)
	}

	return []record.Problem{{
		Code: "relay-unreachable", Subject: "peers", Critical: isCritical, What: what, Remedy: m.relayRemedy(snap, lost),
	}}
}

// relayRemedy says how to reach lost relays. A node cannot even call one with which it shares no family.
func (m *Mesh) relayRemedy(snap round.Snapshot, lost []string) string {
	families := familiesOf(snap.Result.Host)
	if len(families) == 0 {
		return "connect this host to a network: it has no address"
	}

	var tried, ports []string
	var forwarding string

	for _, name := range lost {
		p, n := snap.Result.View.Peer(name), cmp.Or(snap.Inputs.Revision.Config.Node(name), &schema.Node{})
		if p == nil || len(p.Endpoints) == 0 || (n.AdvertiseName != "" && len(snap.Inputs.NodeNames[n.AdvertiseName]) == 0) {
			return fmt.Sprintf("the address of %s is unknown: check this host's DNS, and the name in advertise of that Node", name)
		}

		// The relay's last record may have addresses that its document has given up.
		listed := slices.Concat(round.UnderlayAddresses(n), snap.Inputs.NodeNames[n.AdvertiseName], []netip.Addr{p.Endpoints[0].Addr()})
		if !slices.ContainsFunc(listed, func(a netip.Addr) bool { return slices.Contains(families, schema.FamilyOf(a)) }) {
			return fmt.Sprintf("this host can only use %s: give Node %s such an address, or add a relay that has both families",
				families[0], name)
		}

		if isForwarded(n) {
			forwarding = fmt.Sprintf("; %s must lead to its router, which must forward that port to the relay's present address; "+
				"hosts behind that router may also need that address in spec.addresses", cmp.Or(n.AdvertiseName, n.Advertise.Addr().String()))
		}
		ports = append(ports, fmt.Sprint(p.Endpoints[0].Port()))
		tried = append(tried, m.peers[name].calls.endpoints()...)
	}

	return fmt.Sprintf("check that this site's line and router let UDP out, that the relay runs at the address of its Node, "+
		"that its UDP port %s is open, and that it has this node's key (tried: %s)%s",
		strings.Join(slices.Compact(ports), " or "), cmp.Or(record.JoinNames(tried), "nothing"), forwarding)
}

// carriageProblems reports the peers to which relays forward only pings.
func (m *Mesh) carriageProblems() []record.Problem {
	var peers, relays []string
	for name, p := range m.peers {
		if !p.isUncarried() {
			continue
		}

		peers = append(peers, name)
		for i, relay := range p.relays {
			if p.paths.relays[i].isUp(m.stepped) {
				relays = append(relays, relay)
			}
		}
	}
	if len(peers) == 0 {
		return nil
	}

	slices.Sort(peers)
	slices.Sort(relays)

	return []record.Problem{{
		Code: "relay-drops", Subject: "peers",
		What: fmt.Sprintf("pings reach %s through %s, but traffic gets no answer",
			record.JoinNames(peers), record.JoinNames(slices.Compact(relays))),
		Remedy: fmt.Sprintf("let packets from %s to UDP port %d through the firewalls of the relay (forward) and of both hosts (input), "+
			"and check that the peer's daemon runs with the same commit", schema.MeshRange(), m.port),
	}}
}
