package revision

import (
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/history"
	"github.com/poplin-net/poplin/schema"
)

// The names in this file are released, and package admission implements them.

// Check returns why a revision must be acknowledged before it is followed, or "".
func Check(before, after *schema.Config) string { return admission.Check(before, after) }

// CheckAfter is Check for a node with a history. Undoing its last step needs no acknowledgement, and
// neither does removing just what a recent revision has added.
func CheckAfter(log history.Log, current *Revision, next *schema.Config, nextDigest string) string {
	return admission.CheckAfter(log, current.documents(), admission.Documents{Config: next, Digest: nextDigest})
}

// CheckCluster rejects documents of another cluster.
func CheckCluster(before, after *schema.Config) schema.Diagnostics {
	return admission.CheckCluster(before, after)
}
