package alerts

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/overlay/record"
)

// withoutEffectsOnPeers omits that a node gets no answer through the overlay, if each node that it has lost reports the
// cause, such as its firewall. What is told already stays, or it would seem to have ended.
func (c cluster) withoutEffectsOnPeers(alerts []notify.Alert) []notify.Alert {
	const silent record.ProblemCode = "overlay-silent"

	hasCause := map[string]bool{}
	for _, a := range alerts {
		if a.Problem.Explains(silent) {
			hasCause[a.Nodes[0]] = true
		}
	}

	lost := map[string][]string{}
	for _, peer := range c.status.Peers {
		lost[peer.Name] = peer.Broken
		if peer.Silent {
			lost[c.status.Node] = append(lost[c.status.Node], peer.Name)
		}
	}

	return slices.DeleteFunc(alerts, func(a notify.Alert) bool {
		if a.Problem.Code != silent || c.told[a.ID] {
			return false
		}

		peers := lost[a.Nodes[0]]
		return len(peers) > 0 && !slices.ContainsFunc(peers, func(name string) bool { return !hasCause[name] })
	})
}

// cutsOff reports whether an alert says that this node has lost all relays. The nodes behind them may then only seem to have failed.
func (c cluster) cutsOff(a notify.Alert) bool {
	return a.Problem.Code == "relay-unreachable" && slices.Contains(a.Nodes, c.status.Node)
}
