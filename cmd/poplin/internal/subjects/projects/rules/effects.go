package rules

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/lists"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// compareProjects compares the documents of Projects. Their files are no part of a revision.
func compareProjects(c *contract.Comparison) {
	before, after := c.Before.Config, c.After.Config

	for was, now := range changes.Pairs(before.Projects, after.Projects, projectName) {
		name := cmp.Or(was, now).Meta.Name.String()
		add := func(i contract.Importance, action string, nodes []string, detail string) {
			c.Add(i, "project %s is %s on %s%s", name, action, cmp.Or(view.JoinNames(nodes), "no node"), detail)
			c.Found[len(c.Found)-1].Project = &contract.ProjectChange{Name: name, Action: action, Nodes: nodes}
		}

		switch {
		case was == nil:
			add(contract.Other, "added", now.Nodes, "")
			continue
		case now == nil && len(was.Nodes) == 0:
			add(contract.Outage, "removed", was.Nodes, "")
			continue
		case now == nil:
			add(contract.Outage, "removed", was.Nodes, "; its containers stop, and its data stays")
			continue
		}

		lost := lists.Without(was.Nodes, now.Nodes)
		gained := lists.Without(now.Nodes, was.Nodes)
		kept := lists.Without(was.Nodes, lost)
		if len(lost) > 0 {
			add(contract.Outage, "removed", lost, "; its data stays there, and follows only with `poplin project move`")
		}
		if len(gained) > 0 {
			add(contract.Other, "added", gained, ", without the data of other nodes, unless a move or an import brings it")
		}

		if was.NameOnHost() != now.NameOnHost() {
			add(contract.Outage, "renamed", kept, " from "+was.NameOnHost()+" to "+now.NameOnHost()+"; its data stays with the old name")
		} else if from, to := workingDir(was), workingDir(now); from != to {
			add(contract.Outage, "changed", kept, ": its relative paths move from "+from+" to "+to+"; data and .env do not follow")
		}
		if fields := changedProjectFields(was, now); len(fields) > 0 {
			add(contract.Topology, "changed", kept, ": "+strings.Join(fields, ", "))
		} else if !maps.Equal(was.Meta.Labels, now.Meta.Labels) {
			add(contract.Other, "changed", kept, ": metadata.labels, which restart nothing")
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

func changedProjectFields(was, now *schema.Project) []string {
	isSame := map[string]bool{
		"spec.path":        was.Path == now.Path,
		"spec.files":       slices.Equal(was.Files, now.Files),
		"spec.profiles":    slices.Equal(was.Profiles, now.Profiles),
		"spec.pods":        slices.Equal(was.Pods, now.Pods),
		"spec.jobs":        slices.Equal(was.Jobs, now.Jobs),
		"spec.decrypt":     was.Decrypt == now.Decrypt,
		"spec.composeName": was.ComposeName == now.ComposeName || was.NameOnHost() != now.NameOnHost(), // a new name has its own line
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(isSame)), func(field string) bool { return isSame[field] })
}
