package revision

import (
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/panics"
	"github.com/poplin-net/poplin/schema"
)

// HostCheck returns why this host must not go from one revision to the next, or "". current is
// nil if the node has no revision.
type HostCheck func(current, next *schema.Config) string

// SetHostCheck adds a check to the guards. It must be called before Offer.
func (f *Follower) SetHostCheck(check HostCheck) { f.checkHost = check }

// hostReason runs the check of the host. The caller must not hold f.mu.
func (f *Follower) hostReason(next *schema.Config) (reason string) {
	if f.checkHost == nil || next == nil {
		return ""
	}

	f.mu.Lock()
	bases := f.accepted()
	f.mu.Unlock()
	if len(bases) == 0 {
		bases = []*Revision{{}}
	}

	for _, base := range bases {
		if err := panics.Catch(func() error { reason = f.checkHost(base.Config, next); return nil }); err != nil {
			return err.Error()
		}
		if reason == "" {
			break
		}
	}
	return reason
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
	next := held.next.Config
	f.mu.Unlock()

	reason := f.hostReason(next)

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.held != held || held.hostReason == reason {
		return false
	}

	held.hostReason = reason
	if held.reasons() == "" {
		f.accept(held.next, held.tree)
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

// reasons returns all reasons, because one acknowledgement overrides them all.
func (h *heldRevision) reasons() string { return strings.Trim(h.hostReason+"; "+h.reason, "; ") }
