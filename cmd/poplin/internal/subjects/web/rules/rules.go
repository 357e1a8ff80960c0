// Package rules says what a revision changes for web sites, which mistakes hold it back, and which passwords it revokes. It is pure.
package rules

import (
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/schema"
)

// Rules are those of web sites.
var Rules = contract.Rules{
	CheckAccess:  checkRestrictions,
	CountRemoved: countRemoved,
	Revoke:       revokeUsers,
	Withdraw:     withdrawUsers,
	Compare:      map[contract.Section]func(*contract.Comparison){contract.Workloads: compareRoutes, contract.Settings: compareSettings},
}

// countRemoved counts the removed Ingresses. The removal of the last class removes no document.
func countRemoved(before, after *schema.Config) int {
	if len(after.Cluster.Ingress.Classes) == 0 {
		return 0
	}
	return len(changes.Removed(before.Ingresses, after.Ingresses, ingressName))
}
