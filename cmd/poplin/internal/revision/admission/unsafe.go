package admission

import (
	"cmp"
	"fmt"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// checkUnsafe returns a reason if a revision adds an error to schema.Config.Unsafe. Those that the node runs with
// already hold nothing back, also if their lines, files or messages change.
func checkUnsafe(step guard.Step) string {
	before, after := step.Before, step.After
	surplus := map[string]int{}
	known := map[string]bool{}
	for _, d := range before.Unsafe {
		surplus[subjectOf(d)] -= 1 + d.More
		known[d.Message] = true
	}
	for _, d := range after.Unsafe {
		surplus[subjectOf(d)] += 1 + d.More
	}

	// Several errors can have one subject. The reason should name the new one.
	reason := ""
	for _, d := range after.Unsafe {
		if surplus[subjectOf(d)] <= 0 {
			continue
		}

		reason = fmt.Sprintf("it adds an error: %s: %s", schema.Place{File: d.File, Line: d.Line}, d.Message)
		if !known[d.Message] {
			break
		}
	}
	return cmp.Or(reason, checkBarredPolicies(before, after))
}

// checkBarredPolicies returns a reason if an error that the node runs with would keep another policy or Namespace from being read.
func checkBarredPolicies(before, after *schema.Config) string {
	added := lists.Without(after.BarredPolicies, before.BarredPolicies)
	if len(added) == 0 {
		return ""
	}
	return added[0] + " would not be read, because its file has an error"
}

// subjectOf returns the field of a document that an error is about. An error in the syntax has only its file.
func subjectOf(d schema.Diagnostic) string { return cmp.Or(d.Object, d.File) + " " + d.Path }
