package changes

import (
	"iter"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

func projectName(p *schema.Project) schema.Name { return p.Meta.Name }

// Projects is Pairs for the Projects.
func Projects(before, after *schema.Config) iter.Seq2[*schema.Project, *schema.Project] {
	return Pairs(before.Projects, after.Projects, projectName)
}

// NodesLeft returns the nodes on which the data of a Project is no longer used after a change. now is nil for a removal.
func NodesLeft(was, now *schema.Project) []string {
	if now == nil || now.NameOnHost() != was.NameOnHost() {
		return was.Nodes
	}

	return slices.DeleteFunc(slices.Clone(was.Nodes), func(node string) bool {
		_, stays := slices.BinarySearch(now.Nodes, node)
		return stays
	})
}
