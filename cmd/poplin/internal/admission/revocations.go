package admission

import (
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/history"
)

// MayRevoke reports whether the step from one revision to the next revokes the nodes that it removes, even if it is held back.
// Only the guards against lost documents prevent that, because such an accident would split the cluster.
func MayRevoke(log history.Log, current, next Documents) bool {
	if checkRoster(current.Config, next.Config) != "" {
		return false
	}

	return checkRemovals(current.Config, next.Config) == "" ||
		log.Returns(current.Digest, next.Digest) ||
		log.Reverts(changes.Between(current.Config, next.Config))
}
