// Package admission decides whether a node may take a revision. It is pure. The daemon and `poplin plan`
// both call [Node.Decide], so they agree if they have the same inputs.
//
//	guards.go   changes of the documents that are usually accidents, and which removals apply although they are held back
//	unsafe.go   new errors of documents that leave something open
//	host.go     what only this node can know: its sockets, routes and containers
package admission

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Documents are a revision as parsed: without revocations, deferred changes and containers. The guards
// count and compare what authors have written, so they take no other form of a revision.
type Documents struct {
	Config *schema.Config
	Digest string
}

// Node has all that a decision depends on.
type Node struct {
	// Name is "" if the node ignores spec.rollout.
	Name     string
	Subjects guard.Subjects
	// Accepted has the candidate of a probation, if there is one, and then the confirmed revision. A
	// change that either has made needs no second acknowledgement. It is empty at the first start.
	Accepted []Documents
	History  history.Log
	// CheckHost is HostCheck.Check, or nil.
	CheckHost func(current, next *schema.Config) guard.Reasons
}

// Decision is what a node does with a revision. The zero value accepts it at once.
type Decision struct {
	// Errors reject the revision.
	Errors schema.Diagnostics
	// HeldBack has the reasons why the revision must be acknowledged, those of the host first.
	HeldBack guard.Reasons
	// Network is the network digest of a revision that needs probation, or "". A revision that is held
	// back needs it after its acknowledgement.
	Network string
}

// SetHostReasons replaces the reasons of the kind guard.Host.
func (d *Decision) SetHostReasons(reasons guard.Reasons) {
	others := lists.Filter(d.HeldBack, func(r guard.Reason) bool { return r.Kind != guard.Host })
	d.HeldBack = slices.Concat(reasons, others)
}

// Decide says whether the node rejects a revision, holds it back, puts it on probation or accepts it.
func (n Node) Decide(next Documents) Decision {
	var d Decision
	if len(n.Accepted) > 0 {
		if err := panics.Catch(func() error { d = n.compare(next); return nil }); err != nil {
			d.Errors = schema.Diagnostics{{Severity: schema.Error, Message: err.Error()}}
		}
	}

	if len(d.Errors) == 0 {
		d.SetHostReasons(n.HostReasons(next.Config))
	}
	return d
}

// compare makes the part of a decision that depends only on documents.
func (n Node) compare(next Documents) Decision {
	confirmed := n.Accepted[len(n.Accepted)-1].Config
	d := Decision{Errors: CheckCluster(confirmed, next.Config)}

	for _, base := range n.Accepted {
		if d.HeldBack = checkLosses(n.Subjects, n.History, base, next); len(d.HeldBack) == 0 {
			break
		}
	}

	// A restriction that is still on probation counts, although the confirmed revision lacks it.
	d.HeldBack = append(checkRestrictions(n.Subjects, n.Accepted[0], next), d.HeldBack...)

	if n.Name != "" && rollout.Needed(confirmed, next.Config, n.Name) {
		d.Network = rollout.Digest(next.Config)
	}
	return d
}

// HostReasons returns the reasons of the kind guard.Host. The daemon asks again while it holds a revision back.
func (n Node) HostReasons(next *schema.Config) (reasons guard.Reasons) {
	if n.CheckHost == nil {
		return nil
	}

	bases := n.Accepted
	if len(bases) == 0 {
		bases = []Documents{{}}
	}

	for _, base := range bases {
		if err := panics.Catch(func() error { reasons = n.CheckHost(base.Config, next); return nil }); err != nil {
			return guard.Reasons{{Kind: guard.Host, Text: err.Error()}}
		}
		if len(reasons) == 0 {
			break
		}
	}
	return reasons
}
