package planner

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/changes"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// ProjectChange is what happens to a Project on some nodes.
type ProjectChange struct {
	Name string `json:"name"` // NAMESPACE/NAME
	// Action is "added", "changed", "removed", "renamed", or "unknown" if its files could not be compared.
	Action string   `json:"action"`
	Nodes  []string `json:"nodes,omitempty"`
}

// compareProjects compares the documents of Projects. Their files are no part of a revision.
func (c *comparison) compareProjects(before, after *schema.Config) {
	for was, now := range changes.Projects(before, after) {
		name := cmp.Or(was, now).Meta.Name.String()
		add := func(i importance, action string, nodes []string, detail string) {
			c.add(i, "project %s is %s on %s%s", name, action, cmp.Or(view.JoinNames(nodes), "no node"), detail)
			c.found[len(c.found)-1].Project = &ProjectChange{Name: name, Action: action, Nodes: nodes}
		}

		switch {
		case was == nil:
			add(other, "added", now.Nodes, "")
			continue
		case now == nil:
			add(outage, "removed", was.Nodes, either(len(was.Nodes) > 0, "; its containers stop, and its data stays", ""))
			continue
		}

		kept, lost := splitNodes(was.Nodes, now.Nodes)
		_, gained := splitNodes(now.Nodes, was.Nodes)
		if len(lost) > 0 {
			add(outage, "removed", lost, "; its data stays there, and does not follow to other nodes")
		}
		if len(gained) > 0 {
			add(other, "added", gained, ", without the data of other nodes")
		}

		if was.NameOnHost() != now.NameOnHost() {
			add(outage, "renamed", kept, " from "+was.NameOnHost()+" to "+now.NameOnHost()+"; its data stays with the old name")
		} else if from, to := workingDir(was), workingDir(now); from != to {
			add(outage, "changed", kept, ": its relative paths move from "+from+" to "+to+"; data and .env do not follow")
		}
		if fields := changedProjectFields(was, now); len(fields) > 0 {
			add(topology, "changed", kept, ": "+strings.Join(fields, ", "))
		} else if !maps.Equal(was.Meta.Labels, now.Meta.Labels) {
			add(other, "changed", kept, ": metadata.labels, which restart nothing")
		}
	}
}

// workingDir returns the directory of a host to which the paths in a project's compose files are relative.
func workingDir(p *schema.Project) string {
	dir := path.Join("/srv/poplin", p.NameOnHost())
	if len(p.Files) == 0 {
		return dir
	}
	return path.Join(dir, path.Dir(p.Files[0]))
}

// splitNodes divides nodes into those that are in a sorted list, and the others.
func splitNodes(nodes, list []string) (inside, outside []string) {
	for _, node := range nodes {
		if _, found := slices.BinarySearch(list, node); found {
			inside = append(inside, node)
		} else {
			outside = append(outside, node)
		}
	}
	return inside, outside
}

func changedProjectFields(was, now *schema.Project) []string {
	isSame := map[string]bool{
		"spec.path":        was.Path == now.Path,
		"spec.files":       slices.Equal(was.Files, now.Files),
		"spec.profiles":    slices.Equal(was.Profiles, now.Profiles),
		"spec.pods":        slices.Equal(was.Pods, now.Pods),
		"spec.jobs":        slices.Equal(was.Jobs, now.Jobs),
		"spec.composeName": was.ComposeName == now.ComposeName || was.NameOnHost() != now.NameOnHost(), // a new name has its own line
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(isSame)), func(field string) bool { return isSame[field] })
}
