package api

import (
	"context"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/history"
	"github.com/poplin-net/poplin/overlay/record"
)

// Rollout is the state of a node's newest change of the network, in a cluster with spec.rollout.
type Rollout struct {
	record.Verdict
	// Confirmed is the network digest of the revision to which the node returns.
	Confirmed string `json:"confirmed"`
	// Revision is the newest revision that waits for the verdict, and Since the first one. Both are "" if
	// no change is pending.
	Revision string `json:"revision,omitempty"`
	Since    string `json:"since,omitempty"`
	// Stopped says why the change does not go on by itself, or is "".
	Stopped string `json:"stopped,omitempty"`
	// Awaited lists the nodes that are late to receive a change which all nodes must apply together.
	Awaited []string `json:"awaited,omitempty"`
	// Protected lists the HOST:PORT that the host must keep reaching.
	Protected []string `json:"protected,omitempty"`
	// Revoked lists the nodes and clients that are removed, or have another key, although the change is pending.
	Revoked []string `json:"revoked,omitempty"`
	// PolicyChanges describes the changes of NetworkPolicy documents and of their mode that wait with Revision.
	PolicyChanges []string `json:"policyChanges,omitempty"`
}

// History lists the last revisions of a node, the newest first.
type History struct {
	APIVersion string      `json:"apiVersion"`
	Kind       string      `json:"kind"` // History
	Node       string      `json:"node"`
	Revisions  history.Log `json:"revisions"`
	// Subjects has the subjects of the commits that `poplin sync` knows, by revision.
	Subjects map[string]string `json:"subjects,omitempty"`
}

// History returns the node's last revisions.
func (c *Client) History(ctx context.Context) (History, error) {
	return get[History](ctx, c, "/v1/history")
}
