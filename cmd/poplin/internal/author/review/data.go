package review

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/projects/rules"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// addLostData adds the places whose data a service would lack after a change. The plan must have the changes of files.
func addLostData(p *api.Plan, projects []*schema.Project, compare comparison) {
	hasChanges := slices.ContainsFunc(projects, func(project *schema.Project) bool { return isChanged(p, project) })
	if compare.formerDocuments == nil || !hasChanges {
		return
	}

	former, err := compare.formerDocuments()
	if err != nil {
		note := fmt.Sprintf("the mounts of Projects were not compared with those of %s: %v", p.From, err)
		p.Notes = append(p.Notes, schema.Printable(note))
		return
	}

	before, after := cachedLayouts(compare.readFormer), cachedLayouts(compare.readNext)
	pairs := rules.JoinRenamed(rules.Pairs(compose.ProjectsOf(former.Files), projects), func(pair rules.Pair) bool {
		return pair.SharesNode() && after(pair.Now).IsRenameOf(before(pair.Was).Layout)
	})

	for _, pair := range pairs {
		if pair.Was == nil || pair.Now == nil || len(pair.Was.Nodes) == 0 || !isChanged(p, pair.Now) {
			continue
		}

		d := dataChange{Pair: pair, plan: p, before: before(pair.Was), after: after(pair.Now)}
		switch {
		case len(d.after.Services) == 0: // the files are invalid, and a note says so
		case pair.HasNewComposeName():
			d.addRename()
		default:
			d.addReplacements()
		}
	}
}

func cachedLayouts(read compose.ReadFile) func(*schema.Project) compose.Layout {
	layouts := map[*schema.Project]compose.Layout{}

	return func(p *schema.Project) compose.Layout {
		if _, isRead := layouts[p]; !isRead {
			layouts[p] = compose.ReadLayout(p, read)
		}
		return layouts[p]
	}
}

// isChanged reports whether a plan makes a host deploy a Project.
func isChanged(p *api.Plan, project *schema.Project) bool {
	return slices.ContainsFunc(p.Consequences, func(c api.Consequence) bool {
		if c.Project == nil || c.Project.Name != project.Meta.Name.String() || len(c.Project.Nodes) == 0 {
			return false
		}

		action := c.Project.Action
		return action == "added" || action == "renamed" || (action == "changed" && c.Severity != api.Info)
	})
}

// dataChange compares the mounts of two versions of a Project.
type dataChange struct {
	rules.Pair

	plan          *api.Plan
	before, after compose.Layout
}

// addRename names the places that a new compose name leaves. Its line replaces the one that follows from the documents alone.
func (d dataChange) addRename() {
	var lost places.List
	for _, r := range places.Replacements(d.before.Layout, d.after.Layout) {
		lost = lists.AppendNew(lost, r.Old.Place)
	}
	for _, old := range d.before.Mounts {
		if !old.ReadOnly && !slices.ContainsFunc(d.after.Mounts, func(m places.Mount) bool { return m.Includes(old) }) {
			lost = lists.AppendNew(lost, old.Place)
		}
	}
	if len(lost) == 0 {
		return
	}

	d.remove(rules.Describe(d.Now, "renamed", d.Nodes(), d.RenameDetail(nil)))
	for _, place := range lost {
		d.removeLeftBehind(place)
	}
	insertHarmful(d.plan, consequenceOf(d.Now, "renamed", d.Nodes(), d.RenameDetail(lost)))
}

func (d dataChange) addReplacements() {
	var named []places.Place
	var services []string

	for _, r := range places.Replacements(d.before.Layout, d.after.Layout) {
		services = append(services, r.Old.Service)
		if slices.Contains(named, r.Old.Place) {
			continue
		}

		named = append(named, r.Old.Place)
		d.removeLeftBehind(r.Old.Place)
		insertHarmful(d.plan, consequenceOf(d.Now, "changed", d.Nodes(), d.ReplacementDetail(r)))
	}

	for _, gone := range lists.Without(d.before.Services, slices.Concat(d.after.Services, services)) {
		d.warnOfImageVolumes(gone)
	}
}

// warnOfImageVolumes warns if a service seems to be renamed, because only hosts know the volumes that its image declares.
func (d dataChange) warnOfImageVolumes(gone string) {
	image := repositoryOf(d.before.Images[gone])
	heir := lists.First(slices.Sorted(maps.Keys(d.after.Images)), func(service string) bool {
		return repositoryOf(d.after.Images[service]) == image && !slices.Contains(d.before.Services, service)
	})
	if image == "" || heir == "" {
		return
	}

	c := consequenceOf(d.Now, "changed", d.Nodes(), fmt.Sprintf(": service %s replaces %s, with the same image; if the image declares "+
		"a volume that the compose file does not name, and that volume has data, hosts refuse the change and name the volume", heir, gone))
	c.Severity = api.Warning
	insertWarnings(d.plan, []api.Consequence{c})
}

// repositoryOf returns the name of an image without its tag and its digest.
func repositoryOf(image string) string {
	image, _, _ = strings.Cut(image, "@")
	if i := strings.LastIndexAny(image, ":/"); i >= 0 && image[i] == ':' {
		return image[:i]
	}
	return image
}

// removeLeftBehind removes the line about a new entry of the annotation, because another line tells more.
func (d dataChange) removeLeftBehind(place places.Place) {
	d.remove(rules.Describe(d.Now, "changed", d.Now.Nodes, rules.LeftBehindDetail(place)))
}

func (d dataChange) remove(what string) {
	d.plan.Consequences = slices.DeleteFunc(d.plan.Consequences, func(c api.Consequence) bool { return c.What == what })
}

// addRefusals adds the findings about data. An error is harmful only if the plan changes its Project, because hosts stop nothing that runs.
func addRefusals(p *api.Plan, findings []compose.Finding) {
	for _, f := range findings {
		if f.Severity != schema.Error || !isChanged(p, f.Project) {
			p.Notes = append(p.Notes, noteOf(f.Diagnostic, "the next change of a project"))
			continue
		}

		what := rules.Describe(f.Project, "refused", f.Nodes, fmt.Sprintf(": %s (%s:%d)", f.Message, f.File, f.Line))
		insertHarmful(p, api.Consequence{What: what, Severity: api.Harmful})
	}
}

func consequenceOf(p *schema.Project, action string, nodes []string, detail string) api.Consequence {
	return api.Consequence{
		What: rules.Describe(p, action, nodes, detail), Severity: api.Harmful,
		Project: &api.ProjectChange{Name: p.Meta.Name.String(), Action: action, Nodes: nodes},
	}
}

// insertHarmful adds a consequence after the harmful ones of a plan.
func insertHarmful(p *api.Plan, c api.Consequence) {
	end := lists.Count(p.Consequences, func(c api.Consequence) bool { return c.Severity == api.Harmful })
	p.Consequences = slices.Insert(p.Consequences, end, c)
}
