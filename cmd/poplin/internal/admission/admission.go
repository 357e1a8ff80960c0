// Package admission decides whether a node may take a revision. It is pure. The daemon and `poplin plan`
// both call [Node.Decide], so they agree if they have the same inputs.
//
//	guards.go        changes of the documents that are usually accidents, with the guards of subjects.Rules
//	unsafe.go        new errors of documents that leave something open
//	revocations.go   which removals apply although their revision is held back
//	hostcheck/       what only this node can know: its sockets, routes and containers
//	hostfit/         compares documents with the facts of a host, which hostfacts/ reads
//	history/         the last revisions, whose reverts pass the guards
//	changes/         the documents in which two revisions differ
package admission

import (
	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout"
	"github.com/poplin-net/poplin/schema"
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
	Name string
	// Accepted has the candidate of a probation, if there is one, and then the confirmed revision. A
	// change that either has made needs no second acknowledgement. It is empty at the first start.
	Accepted []Documents
	History  history.Log
	// CheckHost returns why the host must not go from one revision to the next, or "". current is nil
	// at the first start. CheckHost may be nil.
	CheckHost func(current, next *schema.Config) string
}

// Decision is what a node does with a revision. The zero value accepts it at once.
type Decision struct {
	// Errors reject the revision.
	Errors schema.Diagnostics
	// ByHost and ByGuard hold the revision back, unless they are "". The host's reason can go away.
	ByHost, ByGuard string
	// Network is the network digest of a revision that needs probation, or "". A revision that is held
	// back needs it after its acknowledgement.
	Network string
}

// HeldBack returns all reasons, because one acknowledgement overrides them all.
func (d Decision) HeldBack() string { return joinReasons(d.ByHost, d.ByGuard) }

// Decide says whether the node rejects a revision, holds it back, puts it on probation or accepts it.
func (n Node) Decide(next Documents) Decision {
	var d Decision
	if len(n.Accepted) > 0 {
		if err := panics.Catch(func() error { d = n.compare(next); return nil }); err != nil {
			d.Errors = schema.Diagnostics{{Severity: schema.Error, Message: err.Error()}}
		}
	}

	if len(d.Errors) == 0 {
		d.ByHost = n.HostReason(next.Config)
	}
	return d
}

// compare makes the part of a decision that depends only on documents.
func (n Node) compare(next Documents) Decision {
	confirmed := n.Accepted[len(n.Accepted)-1].Config
	d := Decision{Errors: CheckCluster(confirmed, next.Config)}

	for _, base := range n.Accepted {
		if d.ByGuard = checkLossesAfter(n.History, base, next); d.ByGuard == "" {
			break
		}
	}

	// A restriction that is still on probation counts, although the confirmed revision lacks it.
	d.ByGuard = joinReasons(checkRestrictions(n.Accepted[0].Config, next.Config), d.ByGuard)

	if n.Name != "" && rollout.Needed(confirmed, next.Config, n.Name) {
		d.Network = rollout.Digest(next.Config)
	}
	return d
}

// HostReason returns Decision.ByHost. The daemon asks again while it holds a revision back.
func (n Node) HostReason(next *schema.Config) (reason string) {
	if n.CheckHost == nil {
		return ""
	}

	bases := n.Accepted
	if len(bases) == 0 {
		bases = []Documents{{}}
	}

	for _, base := range bases {
		if err := panics.Catch(func() error { reason = n.CheckHost(base.Config, next); return nil }); err != nil {
			return err.Error()
		}
		if reason == "" {
			break
		}
	}
	return reason
}
