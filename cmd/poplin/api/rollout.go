package api

import (
	"context"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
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
	APIVersion string         `json:"apiVersion"`
	Kind       string         `json:"kind"` // History
	Node       string         `json:"node"`
	Revisions  []HistoryEntry `json:"revisions"`
	// Subjects has the subjects of the commits that `poplin sync` knows, by revision.
	Subjects map[string]string `json:"subjects,omitempty"`
}

// History returns the node's last revisions.
func (c *Client) History(ctx context.Context) (History, error) {
	return get[History](ctx, c, "/v1/history")
}

// Rejected is a revision with errors.
type Rejected struct {
	Revision    string             `json:"revision"`
	Diagnostics schema.Diagnostics `json:"diagnostics"`
}

// HeldBack is a revision that must be acknowledged.
type HeldBack struct {
	Revision string `json:"revision"`
	Reason   string `json:"reason"`
	// ByHost says that the revision would take something that the host uses.
	ByHost bool `json:"byHost,omitempty"`
	// Since is the earlier revision that made the change, or "".
	Since string `json:"since,omitempty"`
}

// Outcome is what became of a revision.
type Outcome string

// The outcomes.
const (
	OutcomeApplied    Outcome = "applied"     // without probation
	OutcomeProbation  Outcome = "probation"   // not decided yet
	OutcomeConfirmed  Outcome = "confirmed"   // after probation
	OutcomeRolledBack Outcome = "rolled-back" // failed its probation
	OutcomeWithdrawn  Outcome = "withdrawn"   // replaced during its probation
	OutcomeHeldBack   Outcome = "held-back"
	OutcomeRejected   Outcome = "rejected"
	OutcomeRefused    Outcome = "refused" // by `poplin sync`
)

// HistoryEntry is a revision as one node has seen it.
type HistoryEntry struct {
	Time     time.Time `json:"time"`
	Revision string    `json:"revision"`
	Digest   string    `json:"digest,omitempty"`
	Outcome  Outcome   `json:"outcome"`
	Reason   string    `json:"reason,omitempty"`
	// Previous is the digest of the revision to which Changes are relative, or "" for the first one.
	Previous string          `json:"previous,omitempty"`
	Changes  []HistoryChange `json:"changes,omitempty"`
	// Additions is a digest of the names of all documents that the revision added.
	Additions string `json:"additions,omitempty"`
	// Network is the network digest of a revision that needed probation.
	Network string `json:"network,omitempty"`
}

// HistoryChange lists documents of one kind.
type HistoryChange struct {
	Kind   string   `json:"kind"`
	Action string   `json:"action"` // added, changed, removed
	Count  int      `json:"count"`
	Names  []string `json:"names"` // the first ones
}
