package view

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/lists"
)

// The problems that keep other nodes from answering: those of this node, and those that name the other one.
var (
	ownCauses  = []record.ProblemCode{"node-unlisted", "node-key-differs", "gossip-key-unusable", "cut-off"}
	peerCauses = []record.ProblemCode{"peer-unverified", "peer-key-mismatch", "peer-key-duplicate", "peer-not-joined", "peer-failed"}
)

func findPeer(s api.Status, node string) api.Peer {
	return lists.First(s.Peers, func(p api.Peer) bool { return p.Name == node })
}

// describeSilence says in which way a host does not answer.
func describeSilence(s api.Status, h api.ProjectHost) string {
	switch p := findPeer(s, h.Node); {
	case p.NeverJoined:
		return "the node has not joined yet: it is not set up, cannot be reached, or has a key that the cluster does not admit"
	case p.Stopped:
		return "its daemon does not answer"
	}
	return h.Error
}

// explainSilence returns lines with the problems that explain why some nodes do not answer, and with their remedies.
func explainSilence(s api.Status, nodes []string) (lines []string) {
	// A status may sum up these problems for several peers, and then names none in the subject.
	applies := map[record.ProblemCode]bool{}
	for _, node := range nodes {
		if p := findPeer(s, node); p.NeverJoined {
			applies["peer-not-joined"] = true
		} else if p.State == "failed" {
			applies["peer-failed"] = true
		}
	}

	for _, p := range s.Problems {
		_, name := p.About()
		isOwn := len(nodes) > 0 && slices.Contains(ownCauses, p.Code)
		isSummed := name == "" && applies[p.Code]

		if isOwn || isSummed || slices.Contains(peerCauses, p.Code) && slices.Contains(nodes, name) {
			lines = append(lines, p.What, "Remedy: "+p.Remedy)
		}
	}
	return lines
}
