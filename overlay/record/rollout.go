package record

import (
	"errors"

	"github.com/poplin-net/poplin/schema/text"
)

// Phase is how far a node is with a change of the network.
type Phase string

// The phases. In PhaseTrying and PhasePassed, the node has applied a change that it may still undo.
const (
	PhasePreparing Phase = "preparing" // finds out which checks pass without the change
	PhaseReady     Phase = "ready"     // waits until the other nodes are ready
	PhaseRefused   Phase = "refused"   // holds the change back, so that no node starts
	PhaseTrying    Phase = "trying"    // has no verdict yet
	PhasePassed    Phase = "passed"    // waits until the other nodes have passed; the checks continue
	PhaseFailed    Phase = "failed"    // has returned to its confirmed revision, and stays there
	PhaseConfirmed Phase = "confirmed" // keeps the change, which has passed its probation
	PhaseAdopted   Phase = "adopted"   // keeps the change, which was not tested with other nodes
)

// Applied reports whether a node in this phase runs a change on probation.
func (p Phase) Applied() bool { return p == PhaseTrying || p == PhasePassed }

// Settled reports whether a node in this phase has no change to decide on.
func (p Phase) Settled() bool { return p == PhaseConfirmed || p == PhaseAdopted }

// Verdict is what a node says about the newest network settings that it has.
type Verdict struct {
	Network string `json:"network"` // digest of the Cluster, Node and Subnet documents
	Phase   Phase  `json:"phase"`
	Attempt int    `json:"attempt,omitempty"` // from 1
	// Reason says why the node refuses the change, or why the last attempt failed.
	Reason string `json:"reason,omitempty"`
	// IsCause says that Reason is an object that a node could not apply, and not only a lost connection.
	IsCause bool `json:"isCause,omitempty"`
}

// Delivery says how far the newest revision has come on its way to a node.
type Delivery struct {
	// Offered is the revision in the node's directory, if that differs from the one it follows.
	Offered string `json:"offered,omitempty"`
	// Held says why the node holds that revision back, or is "".
	Held string `json:"held,omitempty"`
	// Refused is the revision that `poplin sync` has not passed on.
	Refused Rejection `json:"refused,omitzero"`
	// Failure says why `poplin sync` does not fetch, or is "".
	Failure string `json:"failure,omitempty"`
}

// maxAttempt limits the attempts that other nodes can publish, so that counting on does not overflow.
const maxAttempt = 1 << 20

func (v Verdict) normalize() Verdict {
	v.Attempt = min(v.Attempt, maxAttempt)
	v.Reason = text.Clip(v.Reason, maxRejected)
	return v
}

func (v Verdict) check() error {
	if max(len(v.Network), len(v.Phase), len(v.Reason)) > maxText || v.Attempt < 0 || v.Attempt > maxAttempt {
		return errors.New("invalid verdict on a rollout")
	}
	return nil
}

func (d Delivery) normalize() Delivery {
	return Delivery{
		Offered: text.Truncate(d.Offered, maxRevision),
		Held:    text.Truncate(d.Held, maxRejected),
		Refused: Rejection{text.Truncate(d.Refused.Revision, maxRevision), text.Truncate(d.Refused.Error, maxRejected)},
		Failure: text.Truncate(d.Failure, maxRejected),
	}
}

func (d Delivery) check() error {
	if max(len(d.Offered), len(d.Held), len(d.Refused.Revision), len(d.Refused.Error), len(d.Failure)) > maxText {
		return errors.New("text about the delivery of a revision is too long")
	}
	return nil
}
