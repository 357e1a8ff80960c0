package revocation

import (
	"maps"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/overlay/durable"
)

// entry is one revocation, as the state directory has it.
type entry struct {
	member
	// NewKey is the key that has replaced Key, or "" if the member was removed.
	NewKey string    `json:"newKey,omitempty"`
	Time   time.Time `json:"time"`
	// Unconfirmed are the nodes that are not known to refuse the member, sorted. They may include this one.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
}

// Saved is what an earlier daemon has left.
type Saved struct {
	entries []entry
	members members // of the restored revision
}

// Restore reads the recent revocations, and applies them to the revision that a follower has restored. After a crash
// or with a full disk, that revision is older than they are. Restore must be called before the follower's Offer.
// The result is also valid with an error.
func Restore(node string, documents *revision.Follower, spool *durable.Spool) (Saved, error) {
	var s Saved
	err := spool.Load(durable.Revoked, &s.entries)
	if err != nil {
		s.entries = nil
	}

	restored := documents.Current()
	if restored == nil {
		return s, err
	}
	s.members = membersOf(restored.Config)

	revoked := rollout.Revocations{}
	maps.Copy(revoked, documents.Progress().Revoked)

	isOutdated := map[string]bool{}
	for _, e := range s.entries {
		if isOutdated[e.Name] || s.members.admits(e.member) {
			isOutdated[e.Name] = true
			revoked[e.Name] = rollout.Revocation{Removed: e.NewKey == "" || e.isClient(), PublicKey: e.NewKey}
		}
	}

	documents.EnableProbation(node, revoked)
	return s, err
}
