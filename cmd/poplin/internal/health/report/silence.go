package report

import (
	"cmp"
	"fmt"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/overlay/record"
)

// silenceRemedies says what to do about nodes that do not answer.
type silenceRemedies struct{ notJoined, failed, cutOff string }

// silenceRemediesOf returns the remedies for the way that gossip takes. r may be nil.
func silenceRemediesOf(r *revision.Revision, self string) silenceRemedies {
	var gone string // nothing else ends the wait for a node, unless subnetRetention passes
	if r != nil && len(r.Config.Nodes) == 0 {
		gone = "; if it is gone for good, run `poplin release NAME` here"
	}

	if r == nil || !r.Config.Cluster.InnerGossip(self).IsValid() {
		return silenceRemedies{
			notJoined: "set up the host; if its daemon runs, check the firewalls between the nodes, and run `poplin status` there",
			failed:    "check the host and its network, and run `systemctl status poplin` there" + gone,
			cutOff:    "check the host and its network, here and there, and run `systemctl status poplin` there" + gone,
		}
	}

	// Gossip needs a tunnel. Only the other host can tell that its key, firewall or routing rules prevent one.
	here := "check the internet line of this site"
	var targets []string

	for _, relay := range r.Config.Relays() {
		_, port := r.Config.Node(relay).Endpoint(r.Config.Cluster)
		targets = append(targets, fmt.Sprintf("%d of %s", port, relay))
		if port != r.Config.Cluster.Overlay.Port {
			targets[len(targets)-1] += " (forwarded by its router)"
		}
		if relay == self {
			here = fmt.Sprintf("check that UDP port %d is open in front of this relay, at each address of its Node", port)
		}
	}

	target := cmp.Or(record.JoinNames(targets), fmt.Sprintf("%d of the other nodes", r.Config.Cluster.Overlay.Port))
	there := "run `poplin status` there; all nodes must reach UDP port " + target

	return silenceRemedies{
		notJoined: "set up the host, and " + there,
		failed:    "check the host and the internet lines of both sites, and " + there,
		cutOff:    here + "; then check the other hosts and their lines, and run `poplin status` there",
	}
}
