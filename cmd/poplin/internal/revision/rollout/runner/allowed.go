package runner

import (
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/schema"
)

// Allowed is what a node may follow of a revision now. On probation it lacks the changes that rollout.Defer
// leaves out. Gossip and rounds take only this type, so that they cannot do what a rollback could not undo.
type Allowed struct{ *revision.Revision }

// ConfirmedCluster returns the settings by which a node claims subnets, and writes the resolv.conf of pods.
func (a Allowed) ConfirmedCluster() *schema.Cluster {
	if a.Fallback != nil {
		return a.Fallback.Cluster
	}
	return a.Config.Cluster
}

// Deferral finds the allowed part of revisions. It keeps its last result, because the compiler compares
// documents by pointer. The zero value is ready for use.
type Deferral struct {
	from   *revision.Revision
	result Allowed
}

// Apply returns the part of a revision that a node may follow now.
func (d *Deferral) Apply(r *revision.Revision, self string) Allowed {
	if r == d.from {
		return d.result
	}

	*d = Deferral{from: r, result: Allowed{r}}
	if r.Fallback != nil {
		d.result.Revision = new(*r)
		d.result.Config = rollout.Defer(r.Fallback, r.Config, self)
	}
	return d.result
}
