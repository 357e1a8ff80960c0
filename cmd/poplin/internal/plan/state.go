package plan

import (
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/parser"
)

// State is everything that is needed to plan for a node on another host.
type State struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"` // State
	// Time is when `poplin state` wrote the file.
	Time time.Time `json:"time,omitzero"`
	// Documents are those that the node follows.
	Documents api.Tree     `json:"documents"`
	Inputs    round.Inputs `json:"inputs"`
	Observed  object.Saved `json:"observed"`
	// History lets a plan recognize reverts.
	History history.Log `json:"history,omitempty"`
	// Confirmed is set while Documents are on probation. Candidate is a revision that waits for its
	// probation, or has failed it.
	Confirmed *api.Tree `json:"confirmed,omitempty"`
	Candidate *api.Tree `json:"candidate,omitempty"`
	// RevokedClients are still in the confirmed documents, but a later revision has removed them.
	RevokedClients []string `json:"revokedClients,omitempty"`
}

// StateOf returns the state of a node, to plan for it elsewhere.
func StateOf(in round.Inputs, observed reconciler.State) State {
	return State{
		APIVersion: api.APIVersion, Kind: "State", Inputs: in, Observed: object.Saved{State: observed},
		Documents: api.Tree{Revision: in.Revision.ID, Digest: in.Revision.Digest, Files: parser.WithoutHashes(in.Revision.Files)},
	}
}
