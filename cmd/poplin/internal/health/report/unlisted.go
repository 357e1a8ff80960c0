package report

import (
	"fmt"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
)

// unlistedNode reports that the Node documents do not name this node. r may be nil.
//
// It names the containers that still run, because those with published ports go on answering. The daemon
// does not stop them: they are not its own, and the document may have been deleted by mistake.
func unlistedNode(r *revision.Revision, snap round.Snapshot) []record.Problem {
	node := snap.Inputs.Node
	if r == nil || node == "" || len(r.Config.Nodes) == 0 || r.Config.Node(node) != nil {
		return nil
	}

	what := fmt.Sprintf("this node is removed from the cluster, or not added yet: revision %s has no Node %s", r.ID, node)

	var names []string
	for _, c := range snap.Inputs.Containers {
		names = append(names, c.Namespace+"/"+c.Name)
	}
	if len(names) > 0 {
		what += "; containers still run here, and may answer visitors with errors: " + record.JoinNames(names)
	}

	return []record.Problem{{
		Code: "node-unlisted", Subject: "host", What: what,
		Remedy: "to add the host, commit its Node document (`poplin enroll` prints it), or correct --node; " +
			"to retire it, take it out of public DNS and load balancers, stop its containers and proxies, and run " +
			"`systemctl disable --now poplin-notify poplin poplin-sync-agent && poplin cleanup`",
	}}
}
