package rules

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// compareProjects compares the documents of Projects. Their files are no part of a revision.
func compareProjects(c *consequence.Comparison) {
	for _, pair := range Pairs(c.Before.Config.Projects, c.After.Config.Projects) {
		e := effects{Comparison: c, Pair: pair}

		switch was, now := pair.Was, pair.Now; {
		case was == nil:
			e.add(consequence.Other, "added", now.Nodes, "")
		case now == nil && len(was.Nodes) == 0:
			e.add(consequence.Outage, "removed", was.Nodes, "")
		case now == nil:
			e.add(consequence.Outage, "removed", was.Nodes, "; its containers stop, and its data stays")
		default:
			e.compareNodes()
			e.compareNames()
			e.compareFields()
			e.compareLeftBehind()
		}
	}
}

// effects collects the effects on one Project.
type effects struct {
	*consequence.Comparison
	Pair
}

func (e effects) add(i consequence.Importance, action string, nodes []string, detail string) {
	project := cmp.Or(e.Now, e.Was)
	if action == "removed" {
		project = e.Was
	}

	change := &api.ProjectChange{Name: project.Meta.Name.String(), Action: action, Nodes: nodes}
	e.Append(i, api.Consequence{What: Describe(project, action, nodes, detail), Project: change})
}

// Describe returns the text of an effect on a Project.
func Describe(p *schema.Project, action string, nodes []string, detail string) string {
	return schema.Printable(fmt.Sprintf("project %s is %s on %s%s", p.Meta.Name, action, cmp.Or(record.JoinNames(nodes), "no node"), detail))
}

func (e effects) compareNodes() {
	lost, gained := e.lostNodes(), e.gainedNodes()

	switch {
	case e.isMove():
		e.add(consequence.Outage, "removed", lost, e.moveDetail())
		e.add(consequence.Other, "added", gained, "")
		return
	case len(lost) > 0:
		e.add(consequence.Outage, "removed", lost, "; its data stays there")
	}

	switch {
	case len(gained) > 0 && len(lost) > 0:
		e.add(consequence.Other, "added", gained, "")
	case len(gained) > 0:
		e.add(consequence.Other, "added", gained, ", without the data of other nodes, unless a move or an import brings it")
	}
}

func (e effects) compareNames() {
	if e.HasNewComposeName() {
		e.add(consequence.Outage, "renamed", e.Nodes(), e.RenameDetail(nil))
		return
	}

	if e.Was.Meta.Name != e.Now.Meta.Name {
		e.add(consequence.Topology, "renamed", e.Nodes(),
			fmt.Sprintf(" from %s; it keeps the compose name %s, to which its data belongs", e.Was.Meta.Name, e.Now.NameOnHost()))
	}
	if from, to := workingDir(e.Was), workingDir(e.Now); from != to {
		e.add(consequence.Outage, "changed", e.Nodes(), ": its relative paths move from "+from+" to "+to+
			"; data and .env do not follow, and hosts refuse the change if a service would lack its data")
	}
}

func (e effects) compareFields() {
	switch fields := changedProjectFields(e.Was, e.Now); {
	case len(fields) > 0:
		e.add(consequence.Topology, "changed", e.keptNodes(), ": "+strings.Join(fields, ", "))
	case !maps.Equal(e.Was.Meta.Labels, e.Now.Meta.Labels):
		e.add(consequence.Other, "changed", e.keptNodes(), ": metadata.labels, which restart nothing")
	case !maps.Equal(e.Was.Meta.Annotations, e.Now.Meta.Annotations) && len(e.newlyLeftBehind()) == 0:
		e.add(consequence.Other, "changed", e.keptNodes(), ": metadata.annotations, which restart nothing")
	}
}

// compareLeftBehind names the places that a commit gives up. Hosts may be refusing an earlier commit because of them.
func (e effects) compareLeftBehind() {
	var named places.List
	if e.isMove() {
		named = lists.Map(e.lostNodes(), places.Node.Named)
	}
	if e.HasNewComposeName() {
		named = append(named, places.Project.Named(e.Was.NameOnHost()))
	}

	for _, place := range lists.Without(e.newlyLeftBehind(), named) {
		e.add(consequence.Outage, "changed", e.Now.Nodes, LeftBehindDetail(place))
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
