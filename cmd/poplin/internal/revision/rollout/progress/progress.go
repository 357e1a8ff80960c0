// Package progress says what a node does with a revision. The commands and the web page only choose the words.
package progress

import (
	"cmp"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
)

// State is what a node does with a revision, as it reads after "it is". The web page shows these values.
type State string

// The states of a revision.
const (
	Rejected    State = "rejected"        // its documents are invalid
	Refused     State = "refused by sync" // `poplin sync` has not passed it on
	HeldBack    State = "held back"
	RolledBack  State = "rolled back"
	OnProbation State = "on probation" // the reason is the node's phase
	Unapplied   State = "not fully applied"
	Running     State = "running"
)

// Outcome is the state of one revision on one node.
type Outcome struct {
	Revision string
	State    State
	Reason   string
}

// Of returns the outcomes of the revisions that a node reports, the most urgent first.
// The list is never empty: it ends with the revision that the node follows.
func Of(p api.Peer) []Outcome {
	var list []Outcome
	if r := p.Rejected; r != nil {
		list = append(list, Outcome{r.Revision, Rejected, r.Error})
	}
	if r := p.Delivery.Refused; r.Revision != "" {
		list = append(list, Outcome{r.Revision, Refused, r.Error})
	}

	offered, phase := p.Delivery.Offered, p.Rollout.Phase
	switch {
	case p.Delivery.Held != "":
		list = append(list, Outcome{offered, HeldBack, p.Delivery.Held})
	case phase == record.PhaseFailed:
		list = append(list, Outcome{offered, RolledBack, p.Rollout.Reason})
	case phase != "" && !phase.Settled() && !phase.Applied():
		list = append(list, Outcome{offered, OnProbation, string(phase)})
	}

	switch {
	case phase.Applied():
		return append(list, Outcome{p.Revision, OnProbation, string(phase)})
	case p.Unapplied != "":
		return append(list, Outcome{p.Revision, Unapplied, p.Unapplied})
	}
	return append(list, Outcome{p.Revision, Running, ""})
}

// Self returns the node of a status as a peer, with the revisions that it does not follow.
func Self(s api.Status, now time.Time) api.Peer {
	p := s.Self()
	p.Delivery = syncstate.Delivery(s.Sync, now)
	p.Delivery.Offered = s.Source.Revision

	// The directory may already have a later revision than the one that is pending or held back.
	if r := s.Rollout; r != nil {
		p.Rollout = r.Verdict
		p.Delivery.Offered = cmp.Or(r.Revision, p.Delivery.Offered)
	}
	if h := s.HeldBack; h != nil {
		p.Delivery.Offered, p.Delivery.Held = h.Revision, h.Reason
	}

	if r := s.Rejected; r != nil {
		p.Rejected = &record.Rejection{Revision: r.Revision, Error: r.Diagnostics.FirstError()}
	}
	return p
}
