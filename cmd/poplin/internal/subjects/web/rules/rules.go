// Package rules says what a revision changes for web sites, which mistakes hold it back, and which passwords it revokes. It is pure.
package rules

import (
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/schema"
)

// Guards decide about a revision.
var Guards = guard.Rules{
	Guards:       []guard.Guard{{Kind: guard.Access, Check: checkRestrictions}},
	CountRemoved: countRemoved,
	Revoke:       revokeUsers,
	Withdraw:     withdrawUsers,
}

// Plan adds to plans.
var Plan = consequence.Rules{
	Compare: map[consequence.Section]func(*consequence.Comparison){
		consequence.Workloads: compareRoutes,
		consequence.Settings:  compareSettings,
	},
}

// countRemoved counts the removed Ingresses. The removal of the last class removes no document.
func countRemoved(before, after *schema.Config) int {
	if len(after.Cluster.Ingress.Classes) == 0 {
		return 0
	}
	return len(changes.Removed(before.Ingresses, after.Ingresses, ingressName))
}
