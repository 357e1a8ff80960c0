package report

import (
	"cmp"
	"fmt"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
)

// firstRelease is the version of a peer that publishes a revision, but no version.
const firstRelease = "0.1.0"

// tooOldPeers reports the live peers whose release cannot share a cluster with this one. Their routes and endpoints
// stay in use, so that an upgrade of all hosts at once interrupts as little as possible.
func tooOldPeers(peers []api.Peer) []record.Problem {
	var names []string
	for _, p := range peers {
		version := cmp.Or(p.Version, firstRelease)
		if p.Digest != "" && p.State == string(record.Alive) && record.IsTooOld(version) {
			names = append(names, p.Name+" ("+version+")")
		}
	}
	if len(names) == 0 {
		return nil
	}

	return []record.Problem{{
		Code: "peer-too-old", Subject: "peers",
		What: fmt.Sprintf("Poplin is too old on %s: this node works only with %s and later",
			record.JoinNames(names), record.PreviousRelease),
		Remedy: "install this node's release there, and push no commit until then; see docs/guides/upgrade.md#skip-releases",
	}}
}
