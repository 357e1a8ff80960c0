package revision

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// SetHostCheck sets admission.Node.CheckHost. It must be called before Offer.
func (f *Follower) SetHostCheck(check func(current, next *schema.Config) guard.Reasons) {
	f.checkHost = check
}

// node returns what admission needs to know about the follower. The caller must hold f.mu.
func (f *Follower) node() admission.Node {
	accepted := lists.Map(f.accepted(), (*Revision).documents)
	return admission.Node{Name: f.probation.node, Subjects: f.subjects, Accepted: accepted, History: f.history.log, CheckHost: f.checkHost}
}

// decide returns the decision on a revision. The caller must hold f.mu, which decide releases while it
// waits: the check of the host is slow, and may call the follower. It starts again if a revision was
// accepted or confirmed meanwhile.
func (f *Follower) decide(next *Revision) admission.Decision {
	defer f.revokeIfSlow(next)()

	for {
		n := f.node()

		f.mu.Unlock()
		decision := n.Decide(next.documents())
		f.mu.Lock()

		if slices.Equal(n.Accepted, f.node().Accepted) {
			return decision
		}
	}
}

// Recheck checks the host again for the revision that is held back, and accepts the revision if
// no reason is left. It reports whether the reasons changed.
func (f *Follower) Recheck() bool {
	f.mu.Lock()
	held := f.held
	if held == nil {
		f.mu.Unlock()
		return false
	}
	n, next := f.node(), held.next.Config
	f.mu.Unlock()

	reasons := n.HostReasons(next)

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.held != held || slices.Equal(held.HeldBack.Of(guard.Host), reasons) {
		return false
	}

	held.SetHostReasons(reasons)
	if len(held.HeldBack) == 0 {
		f.accept(held.next, held.tree, held.Network)
	}
	return true
}

// HeldConfig returns the documents of the revision that is held back, or nil.
func (f *Follower) HeldConfig() *schema.Config {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.held == nil {
		return nil
	}
	return f.held.next.Config
}
