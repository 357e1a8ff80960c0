package mesh

import (
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/reconciler/view"
)

// reportAfter is how long a relay must not answer to be a problem. A restart of its daemon takes less.
const reportAfter = 5 * time.Second

// maxRestarts is how often a second session is restarted in vain until its path counts as missing, although the relay answers.
const maxRestarts = 3

func (p *peer) describe() *api.Path {
	if p.choice.kind == relayed && p.relayedSilence.restarts >= maxRestarts {
		return &api.Path{Kind: string(noPath)}
	}

	path := &api.Path{Kind: string(p.choice.kind), RoundTrip: p.paths.inUse(p.choice).trip.Seconds()}
	if p.choice.kind == relayed && p.choice.relay < len(p.relays) {
		path.Relay = p.relays[p.choice.relay]
	}
	if p.choice.kind == direct {
		path.Endpoint = p.endpoint
	}
	return path
}

// Describe adds the paths to the peers.
func (m *Mesh) Describe(s *api.Status, _ report.Snapshot) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for i := range s.Peers {
		p := m.peers[s.Peers[i].Name]
		if p == nil {
			continue
		}

		s.Peers[i].Path = p.describe()
		if relay := m.peers[s.Peers[i].Path.Relay]; relay != nil {
			s.Peers[i].Path.Endpoint = relay.endpoint
		}
	}
}

// Problems reports the relays that this node does not reach directly, and so cannot use. That is critical if none is left.
func (m *Mesh) Problems(snap report.Snapshot) []view.Problem {
	m.mu.Lock()
	defer m.mu.Unlock()

	var lost, cutOff []string
	hasRelay := false
	for name, p := range m.peers {
		isLost := p.choice.kind != direct && time.Since(p.choice.since) >= reportAfter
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
		return []view.Problem{view.Problem{
			Code: "relay-unreachable", Subject: "peers",
			What:   fmt.Sprintf("there is no direct path to %s, and the mesh has no relay", view.JoinNames(cutOff)),
			Remedy: "if such a node runs behind NAT, set relay: true in a Node that all others reach",
		}.WithSeverity()}
	}
	if len(lost) == 0 {
		return nil
	}

	isCritical := !hasRelay && !slices.Contains(c.Relays(), snap.Inputs.Node)

	what := fmt.Sprintf("the relay %s does not answer", view.JoinNames(lost))
	if isCritical {
		what = fmt.Sprintf("no relay answers (%s)", view.JoinNames(lost))
	}
	if isCritical && len(cutOff) > 0 {
		what += ", so there is no path to " + view.JoinNames(cutOff)
	}

	return []view.Problem{view.Problem{
		Code: "relay-unreachable", Subject: "peers", Critical: isCritical, What: what,
		Remedy: fmt.Sprintf("check that the relay runs at the address of its Node, that its UDP port %d is open, "+
			"and that it has this node's key", c.Cluster.Overlay.Port),
	}.WithSeverity()}
}
