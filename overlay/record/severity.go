package record

import (
	"slices"

	"github.com/poplin-net/poplin/overlay/internal/catalog"
)

// WithSeverity returns p with the severity that is declared for its code. The code that collects
// problems calls it for each. It leaves Critical as it is if the severity depends on a condition,
// or if the code is unknown, as that of another release may be.
func (p Problem) WithSeverity() Problem {
	if d := p.Code.declaration(); d.Code != "" && d.Level != catalog.Either {
		p.Critical = d.Level == catalog.Critical || d.Level == catalog.Summary
	}
	return p
}

// IsAlert reports whether a person must act on the problem.
func (p Problem) IsAlert() bool {
	level := p.Code.declaration().Level
	return level == catalog.Serious || (p.Critical && level != catalog.Summary)
}

// IsShared reports whether each node finds such problems by itself. It learns the others from the node that has them.
func (c ProblemCode) IsShared() bool { return c.declaration().Shared }

// Explains reports whether problems with the code effect follow from p, so that their remedies would mislead.
func (p Problem) Explains(effect ProblemCode) bool {
	return p.Critical && slices.Contains(effect.declaration().Causes, string(p.Code))
}

// Describe returns what docs/reference/problems.md says about a code: the title of its section, its meaning and its general remedy.
// The texts are Markdown, with links relative to that page, and may change in any release. They are empty for an unknown code.
func (c ProblemCode) Describe() (topic, meaning, remedy string) {
	d := c.declaration()
	return d.Topic, d.Meaning, d.Remedy
}

func (c ProblemCode) declaration() catalog.Problem { return catalog.Lookup(string(c)) }

// ProblemCodes returns all codes of this release, sorted.
func ProblemCodes() []ProblemCode {
	var codes []ProblemCode
	for _, code := range catalog.Codes() {
		codes = append(codes, ProblemCode(code))
	}
	return codes
}
