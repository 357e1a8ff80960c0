package daemon

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

// The codes of problems that the outcome of a revision depends on.
const (
	codePeerKeyMismatch   record.ProblemCode = "peer-key-mismatch"
	codePodSubnetMissing  record.ProblemCode = "pod-subnet-missing"
	codePodAddressOutside record.ProblemCode = "pod-address-outside-subnets"
	codeClientBlocked     record.ProblemCode = "client-address-taken"
)

// applied reports whether a round has left none of the matching operations undone.
func applied(r reconciler.Round, matches func(reconciler.Op) bool) bool {
	return r.Verified && !slices.ContainsFunc(r.Pending, matches)
}

// podOutcome says which pods have their interface after a round, by their network namespaces.
type podOutcome struct{ up, failed map[string]bool }

// judgePods returns the outcome for the pods. A pod whose route or setting failed stays up: it
// may have replaced them on purpose.
func judgePods(snap round.Snapshot) podOutcome {
	out := podOutcome{map[string]bool{}, map[string]bool{}}
	if !snap.LastRound.Verified {
		return out
	}

	for _, op := range snap.LastRound.Pending {
		if a, ok := op.After.(object.Address); ok && a.Netns != "" { // it is also pending if its link is missing
			out.failed[a.Netns] = true
		}
	}

	for _, p := range snap.Result.View.Self.Pods {
		if netns := object.NamespaceName(p.Namespace, p.Name); len(p.Addresses) > 0 && !out.failed[netns] {
			out.up[netns] = true
		}
	}
	return out
}

// revisionOutcome says whether all that a revision changed is applied. A fault that is older
// than the revision, or that comes after it was applied, does not count. A revision that is new
// at the start of the daemon counts as changing everything.
type revisionOutcome struct {
	revision  *revision.Revision // of the last round, or nil
	unapplied string             // why it is not applied, or ""
	// before and last are the results of the last round of the previous revision and of this one.
	before, last round.Result
	// appliedEarlier is the digest of the first revision, if the previous daemon had applied that.
	appliedEarlier string
}

// record updates the outcome after a round.
func (o *revisionOutcome) record(snap round.Snapshot) {
	r := snap.Inputs.Revision
	if r == nil {
		return
	}

	// The confirmation of a revision brings the changes that its probation has deferred.
	isNew := o.revision == nil || o.revision.Digest != r.Digest || o.revision.Fallback != nil && r.Fallback == nil
	if isNew && o.revision != nil {
		o.appliedEarlier = ""
	}

	// A revision that joins a probation inherits what has failed in it.
	inherits := o.unapplied != "" && o.revision.Fallback != nil && r.Fallback != nil
	if isNew && !inherits {
		o.before = o.last
	}
	if r.Digest == o.appliedEarlier {
		o.before = snap.Result
	} else {
		o.appliedEarlier = ""
	}
	o.revision = r
	o.last = snap.Result

	if isNew || o.unapplied != "" {
		o.unapplied = findUnapplied(o.before, snap)
	}
	if o.unapplied == "" {
		o.before = round.Result{} // frees its memory
	}
}

// findUnapplied returns why a change since before is not applied, or "".
func findUnapplied(before round.Result, snap round.Snapshot) string {
	r := snap.LastRound
	lacksSubnet := len(before.Subnets) == 0 && len(snap.Result.Subnets) == 0

	switch {
	case snap.Inputs.Revision.Fallback != nil && lacksSubnet && r.Verified:
		return "" // the revision may bring a subnet, but only when it is confirmed
	case snap.Waiting != "":
		return "waiting for " + snap.Waiting
	case !r.Verified:
		return round.FirstLines(r.Err)
	case r.Withheld > 0:
		return "waiting for other nodes"
	}

	if len(r.Pending) > 0 {
		changed := map[reconciler.Key]bool{}
		for _, op := range reconciler.Diff(before.State, snap.Result.State) {
			changed[op.Object().Key()] = true
		}
		for _, op := range r.Pending {
			if key := op.Object().Key(); changed[key] {
				return fmt.Sprintf("cannot %s %s", op.Verb, key)
			}
		}
	}

	for _, p := range snap.Result.Problems { // about objects that could not even be computed
		isSame := func(old record.Problem) bool { return old.Code == p.Code && old.Subject == p.Subject }
		lacksPod := p.Code == codePodSubnetMissing || p.Code == codePodAddressOutside || p.Code == codeClientBlocked
		isRevocation := p.Code == codePeerKeyMismatch && snap.Inputs.Revision.Fallback != nil // the peer has no veto
		if (p.Critical || lacksPod) && !isRevocation && !slices.ContainsFunc(before.Problems, isSame) {
			return p.What
		}
	}
	return ""
}
