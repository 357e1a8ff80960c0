package parser

import (
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// These phrases are in the warnings about documents that do not work as they are written.
const (
	listIgnored         = "until this is corrected, a whole ServiceList or PodList is ignored"
	noValidRange        = "has no valid range, so all clients of the load balancer and its node ports are dropped"
	kustomizeNotRun     = "Poplin does not run kustomize, so these fields are not applied"
	kustomizeUnreadable = "this kustomization cannot be read, and is not applied"
)

// unapplied returns the warnings for Config.Unapplied, apart from those about lists.
func (c *checker) unapplied() []string {
	var out []string
	for _, d := range c.diagnostics {
		has := func(phrase string) bool { return strings.Contains(d.Message, phrase) }
		if has(noValidRange) || has(kustomizeNotRun) || has(kustomizeUnreadable) {
			out = append(out, withoutSeverity(d))
		}
	}

	slices.Sort(out)
	return out
}

func withoutSeverity(d schema.Diagnostic) string {
	return strings.Replace(d.String(), "warning: ", "", 1)
}
