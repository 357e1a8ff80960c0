// Package rules says what a revision changes for Projects, and which losses hold it back. It is pure.
package rules

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Guards decide about a revision.
var Guards = guard.Rules{
	Guards: []guard.Guard{{Kind: guard.Limit, Check: checkProjects}, {Kind: guard.Loss, Check: checkIgnoredProjects}},
	CountRemoved: func(before, after *schema.Config) int {
		removed, _ := countLostProjects(before, after)
		return removed
	},
}

// Plan adds to plans.
var Plan = consequence.Rules{
	Compare: map[consequence.Section]func(*consequence.Comparison){consequence.Workloads: compareProjects},
}

// checkProjects returns a reason if too many Projects leave their data behind, as after an edit of a Node's labels.
// It is apart from the limit for documents, because it is no sign of lost documents, and so must not delay a revocation.
// In a revert, removed documents do not count.
func checkProjects(step guard.Step) string {
	before, after := step.Before, step.After
	removed, lost := countLostProjects(before, after)
	if !step.IsRevert {
		lost += removed
	}

	total := len(before.Projects)
	if limit := changes.RemovalLimit(before, after, total); lost > limit {
		return fmt.Sprintf("it removes %d of %d Projects from a node, and the limit is %d", lost, total, limit)
	}
	return ""
}

// checkIgnoredProjects returns a reason if a Project disappears because its kind or apiVersion may be mistyped.
// The parser ignores such a document instead of refusing the tree.
func checkIgnoredProjects(step guard.Step) string {
	before, after := step.Before, step.After
	if removed, _ := countLostProjects(before, after); removed == 0 {
		return ""
	}

	for _, name := range slices.Sorted(maps.Keys(after.Ignored)) {
		kind, _, _ := strings.Cut(name, ".")
		if after.Ignored[name] > before.Ignored[name] && (strings.EqualFold(kind, "Project") || strings.HasSuffix(name, ".poplin")) {
			return "it removes a Project, and adds a document of the ignored kind " + name + "; write kind: Project and apiVersion: poplin/v1alpha1"
		}
	}
	return ""
}

// countLostProjects counts the Projects that leave a node, with and without the removal of their document.
// A node that is removed itself does not count, because its Projects must not hold back its revocation.
func countLostProjects(before, after *schema.Config) (removed, moved int) {
	isMember := func(node string) bool { return len(after.Nodes) == 0 || after.Node(node) != nil }

	for was, now := range changes.Pairs(before.Projects, after.Projects, projectName) {
		switch {
		case was == nil || !slices.ContainsFunc(nodesLeft(was, now), isMember):
		case now == nil:
			removed++
		default:
			moved++
		}
	}
	return removed, moved
}

func projectName(p *schema.Project) schema.Name { return p.Meta.Name }

// nodesLeft returns the nodes on which the data of a Project is no longer used after a change. now is nil for a removal.
func nodesLeft(was, now *schema.Project) []string {
	if now == nil || now.NameOnHost() != was.NameOnHost() {
		return was.Nodes
	}

	return lists.Without(was.Nodes, now.Nodes)
}
