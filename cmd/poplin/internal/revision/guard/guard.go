// Package guard has the one form in which admission and the subjects say why a node holds a revision back. It is pure.
package guard

import (
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Kind says what a guard protects, and so what can excuse a revision.
type Kind int

// The kinds.
const (
	// Host guards protect this host, and the people who reach it. Their reasons can go away without another revision.
	Host Kind = iota
	// Access guards find mistakes that let more clients in. No history excuses those.
	Access
	// Limit guards find revisions that remove too much.
	Limit
	// Loss guards find other accidents by which something is lost.
	Loss
)

// Step is the change from one revision to the next. Both are as parsed.
type Step struct {
	// Before is nil at the first start, when only Host guards are asked.
	Before, After *schema.Config
	// IsRevert says that the step removes only documents that a recent revision has added.
	IsRevert bool
	// Facts describe this host. Only Host guards get them.
	Facts *hostfit.Facts
}

// Guard holds some revisions back.
type Guard struct {
	Kind Kind
	// Check returns why a step must be acknowledged, or "". The text follows "revision X is held back: ".
	Check func(Step) string
}

// Reason is why a guard holds a revision back.
type Reason struct {
	Kind Kind
	Text string
}

// Reasons hold one revision back. One acknowledgement overrides them all, so people must see them all.
type Reasons []Reason

// String joins the texts.
func (r Reasons) String() string {
	return strings.Join(lists.Map(r, func(reason Reason) string { return reason.Text }), "; ")
}

// Of returns the reasons of one kind.
func (r Reasons) Of(kind Kind) Reasons {
	return lists.Filter(r, func(reason Reason) bool { return reason.Kind == kind })
}

// All returns the reasons of all guards.
func All(s Step, guards ...Guard) Reasons {
	var out Reasons
	for _, g := range guards {
		if text := g.Check(s); text != "" {
			out = append(out, Reason{g.Kind, text})
		}
	}
	return out
}

// First returns the reason of the first guard that has one, and asks no later guard.
func First(s Step, guards ...Guard) Reasons {
	for _, g := range guards {
		if reasons := All(s, g); len(reasons) > 0 {
			return reasons
		}
	}
	return nil
}

// Rules are what a subject adds to the decision about a revision. Each field may be nil.
type Rules struct {
	Guards []Guard

	// CountRemoved returns how many of the subject's documents count against the removal limit.
	CountRemoved func(before, after *schema.Config) int

	// Revoke says for each credential of the confirmed revision whether the next one revokes it. A key must contain a
	// colon, which no name of a node or a client does. wasRevoked has the decisions about an earlier revision.
	Revoke func(confirmed, next *schema.Config, wasRevoked func(key string) bool) map[string]bool
	// Withdraw takes revoked credentials out of a shallow copy of a revision, so that no rollback restores them.
	Withdraw func(c *schema.Config, isRevoked func(key string) bool)
}

// Subjects has the rules of all subjects. Programs pass subjects.Guards.
type Subjects []Rules

// Guards returns the guards of one kind.
func (s Subjects) Guards(kind Kind) []Guard {
	var out []Guard
	for _, rules := range s {
		out = append(out, lists.Filter(rules.Guards, func(g Guard) bool { return g.Kind == kind })...)
	}
	return out
}
