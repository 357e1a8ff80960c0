// Package contract says what the rules of a subject give to admission, to rollouts and to plans. It is pure.
package contract

import "github.com/poplin-net/poplin/schema"

// Rules are what a subject knows about the step from one revision to the next. Each field may be nil.
type Rules struct {
	// CheckAccess returns a reason to hold a revision back because a mistake lets more clients in, or "".
	// No history excuses that.
	CheckAccess func(before, after *schema.Config) string
	// CheckLimit returns a reason because a revision removes too much, and CheckLosses because it loses something by another
	// accident. isRevert says that the revision removes only documents that a recent one has added.
	CheckLimit, CheckLosses func(before, after *schema.Config, isRevert bool) string
	// CheckHost returns a reason because a revision would cut somebody off from one host. before is nil at the first start.
	CheckHost func(before, after *schema.Config, host Host) string
	// CountRemoved returns how many of the subject's documents count against the removal limit.
	CountRemoved func(before, after *schema.Config) int

	// Revoke says for each credential of the confirmed revision whether the next one revokes it. A key must contain a
	// colon, which no name of a node or a client does. wasRevoked has the decisions about an earlier revision.
	Revoke func(confirmed, next *schema.Config, wasRevoked func(key string) bool) map[string]bool
	// Withdraw takes revoked credentials out of a shallow copy of a revision, so that no rollback restores them.
	Withdraw func(c *schema.Config, isRevoked func(key string) bool)

	// Compare has the functions that add the subject's effects to a plan.
	Compare map[Section]func(*Comparison)
}

// Section is a place in a plan. Effects of the same importance are listed in this order.
type Section int

// The sections.
const (
	Workloads Section = iota // before the Services
	Nodes                    // after the nodes that leave
	Settings                 // after the other fields of the Cluster
	Pods                     // after the addresses of pods
)
