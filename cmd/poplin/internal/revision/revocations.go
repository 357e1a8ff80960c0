package revision

import (
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/schema"
)

// decisionPatience is how long revocations wait for the decision on their revision. It may have to prove
// Expectations, or wait for the first round. A usual decision is faster, and its revision takes effect in one step.
const decisionPatience = 500 * time.Millisecond

// SetRevocationSignal sets a function that is called when revocations take effect while Offer is still running.
// It must be called before Offer.
func (f *Follower) SetRevocationSignal(signal func()) { f.signalRevocation = signal }

// revokeIfSlow lets a revision revoke what it would if it were held back, unless stop is called within the
// decisionPatience. The caller must hold f.mu, also for stop.
func (f *Follower) revokeIfSlow(next *Revision) (stop func()) {
	isDecided := false
	timer := time.AfterFunc(decisionPatience, func() {
		defer f.signalRevocation()
		f.mu.Lock()
		defer f.mu.Unlock()

		if isDecided || f.current == nil || len(admission.CheckCluster(f.current.Config, next.Config)) > 0 {
			return
		}
		_ = panics.Catch(func() error { f.revokeHeld(next); return nil }) // the decision reports the same panic
	})

	return func() {
		isDecided = true
		timer.Stop()
	}
}

// revoke takes the nodes and clients that a later revision lacks out of the confirmed one. It replaces earlier revocations.
func (f *Follower) revoke(next *schema.Config) {
	f.setRevoked(next, rollout.Revoked(f.current.Config, next), f.probation.revoked)
}

// revokeHeld is revoke for a revision that is about to be held back. Nodes wait for the acknowledgement if the revision
// exceeds the removal limit. Clients never wait: if their removal is an accident, the cluster still works.
func (f *Follower) revokeHeld(next *Revision) {
	if f.current == nil {
		return
	}

	isWithinLimit := func(base *Revision) bool {
		return admission.MayRevoke(f.subjects, f.history.log, base.documents(), next.documents())
	}
	if slices.ContainsFunc(f.accepted(), isWithinLimit) {
		f.revoke(next.Config)
		return
	}

	nodes := rollout.Revocations{}
	maps.Copy(nodes, f.probation.revoked)

	// If an earlier commit has exceeded the limit, what this one revokes or admits again counts by itself.
	if f.lastHeld != nil && isWithinLimit(f.lastHeld) {
		maps.Copy(nodes, rollout.Revoked(f.lastHeld.Config, next.Config))

		wanted := rollout.Revoked(f.current.Config, next.Config)
		maps.DeleteFunc(nodes, func(name string, _ rollout.Revocation) bool { return wanted[name] == rollout.Revocation{} })
	}
	f.setRevoked(next.Config, nodes, f.probation.revoked)
}

// setRevoked replaces the earlier revocations by those of some nodes, and of the clients and users that a revision lacks.
func (f *Follower) setRevoked(next *schema.Config, nodes, earlier rollout.Revocations) {
	p := &f.probation
	if p.node == "" {
		return
	}

	p.newest = next
	revoked := nodes.WithClients(f.current.Config, next).WithUsers(f.subjects, f.current.Config, next, earlier)
	if !maps.Equal(revoked, p.revoked) || (p.trying && len(p.candidate.revision.Config.Secrets) > 0) {
		p.revoked = revoked
		f.selectRunning()
	}
}

// unrevoked returns the nodes that the held revision revokes only after its acknowledgement, sorted.
func (f *Follower) unrevoked() []string {
	if f.held == nil || f.current == nil {
		return nil
	}

	wanted := rollout.Revoked(f.current.Config, f.held.next.Config)
	maps.DeleteFunc(wanted, func(name string, r rollout.Revocation) bool { return f.probation.revoked[name] == r })
	return slices.Sorted(maps.Keys(wanted))
}
