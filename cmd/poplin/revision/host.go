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

	var current *schema.Config
	if r := f.Current(); r != nil {
		current = r.Config
	}

	if err := panics.Catch(func() error { reason = f.checkHost(current, next); return nil }); err != nil {
		return err.Error()
	}
	return reason
}

// Recheck checks the host again for the revision that is held back, and accepts the revision if
// no reason is left. It reports whether the reasons changed.
func (f *Follower) Recheck() bool {
	f.mu.Lock()
	held := f.held
	f.mu.Unlock()
	if held == nil {
		return false
	}

	reason := f.hostReason(held.next.Config)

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
