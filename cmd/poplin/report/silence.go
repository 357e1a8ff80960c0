package report

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/reconciler/view"
)

// silenceRemedies says what to do about nodes that do not answer.
type silenceRemedies struct{ notJoined, failed, cutOff string }

// silenceRemediesOf returns the remedies for the way that gossip takes. r may be nil.
func silenceRemediesOf(r *revision.Revision, self string) silenceRemedies {
	if r == nil || !r.Config.Cluster.InnerGossip(self).IsValid() {
		return silenceRemedies{
			notJoined: "set up the host; if its daemon runs, check the firewalls between the nodes, and run `poplin status` there",
			failed:    "check the host and its network, and run `systemctl status poplin` there",
			cutOff:    "check the host and its network, here and there, and run `systemctl status poplin` there",
		}
	}

	// Gossip needs a tunnel. Only the other host can tell that its key, firewall or routing rules prevent one.
	target := "the other nodes"
	if relays := r.Config.Relays(); len(relays) > 0 {
		target = view.JoinNames(relays)
	}

	port := r.Config.Cluster.Overlay.Port
	there := fmt.Sprintf("run `poplin status` there; all nodes must reach UDP port %d of %s", port, target)
	here := "check the internet line of this site"
	if slices.Contains(r.Config.Relays(), self) {
		here = fmt.Sprintf("check that UDP port %d is open in front of this relay, at each address of its Node", port)
	}

	return silenceRemedies{
		notJoined: "set up the host, and " + there,
		failed:    "check the host and the internet lines of both sites, and " + there,
		cutOff:    here + "; then check the other hosts and their lines, and run `poplin status` there",
	}
}
