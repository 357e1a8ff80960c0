package ui

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	composeProjectLabel = "com.docker.compose.project"
	// maxSelectors limits the Services whose selectors one answer reads.
	maxSelectors = 20
)

// projectLevels has the level of each state that is not Pending. Those are the steps of a deployment.
var projectLevels = map[api.ProjectState]Level{
	api.ProjectOK: Good, api.ProjectPaused: Good,
	api.ProjectStopped: Warning, api.ProjectNoDeployer: Warning, api.ProjectUnknown: Warning,
	api.ProjectRefused: Critical, api.ProjectFailed: Critical, api.ProjectStuck: Critical,
}

// ProjectList is the answer of the daemon with what the view adds to it.
type ProjectList struct {
	api.Projects
	// URLs has the sites of each project.
	URLs   map[schema.Name][]string   `json:"urls"`
	Levels map[api.ProjectState]Level `json:"levels"`
}

// ProjectSummary is the worst state of a project, with the nodes that are in it.
type ProjectSummary struct {
	Name  schema.Name      `json:"name"`
	State api.ProjectState `json:"state"`
	Level Level            `json:"level"`
	Nodes []string         `json:"nodes"`
}

func readProjects(ctx context.Context, d Daemon) (ProjectList, error) {
	projects, err := d.Projects(ctx)
	list := ProjectList{Projects: projects, Levels: projectLevels}
	if err != nil || len(projects.Projects) == 0 {
		return list, err
	}

	routes, _ := d.Routes(ctx) // the projects are of use without their URLs
	list.URLs = projectURLs(routes, findOwners(ctx, d, routes, projects.Projects))
	return list, nil
}

// projectURLs returns one URL for each host that has routes to a project.
func projectURLs(report api.Routes, owners owners) map[schema.Name][]string {
	urls := map[schema.Name][]string{}
	hosts := routesByHost(report)
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		byProject := map[schema.Name][]siteRoute{}
		for _, r := range hosts[host] {
			for _, p := range owners[serviceOf(r.Route)] {
				byProject[p.Name] = append(byProject[p.Name], r)
			}
		}

		for name, routes := range byProject {
			urls[name] = append(urls[name], entranceOf(routes))
		}
	}
	return urls
}

func summarize(p api.Project) ProjectSummary {
	if len(p.Hosts) == 0 {
		return ProjectSummary{Name: p.Name, State: "on no node", Level: Pending}
	}

	level := func(h api.ProjectHost) Level { return cmp.Or(projectLevels[h.State], Pending) }
	worst := slices.MinFunc(p.Hosts, func(a, b api.ProjectHost) int { return worstFirst(level(a), level(b)) })
	alike := lists.Filter(p.Hosts, func(h api.ProjectHost) bool { return h.State == worst.State })

	return ProjectSummary{p.Name, worst.State, level(worst), lists.Map(alike, func(h api.ProjectHost) string { return h.Node })}
}

func compareSummaries(a, b ProjectSummary) int {
	return cmp.Or(worstFirst(a.Level, b.Level), a.Name.Compare(b.Name))
}

// owners has the projects behind each Service.
type owners map[schema.Name][]ProjectSummary

// findOwners takes the Services that the hosts of each project report. A host reports none if it does not answer, or if its
// daemon has not seen a pod of the project since its start. Then the selectors of the other backends decide.
func findOwners(ctx context.Context, d Daemon, routes api.Routes, projects []api.Project) owners {
	found := owners{}
	var unmatched []api.Project
	for _, p := range projects {
		var services []schema.Name
		for _, h := range p.Hosts {
			services = lists.AppendNew(services, h.Services...)
		}

		summary := summarize(p)
		for _, s := range services {
			found[s] = append(found[s], summary)
		}
		if p.ComposeName != "" && (len(services) == 0 || summary.State != api.ProjectOK) {
			unmatched = append(unmatched, p)
		}
	}

	for _, name := range unownedBackends(routes, found, unmatched) {
		service, err := d.BriefExplainService(ctx, name.Namespace, name.Name)
		if err != nil { // a route may name a Service that does not exist
			continue
		}

		for _, p := range unmatched {
			if p.Name.Namespace == name.Namespace && p.ComposeName == service.Selector[composeProjectLabel] {
				found[name] = append(found[name], summarize(p))
			}
		}
	}
	return found
}

// unownedBackends returns the first Services of routes that may belong to one of the projects, those of failing routes first.
func unownedBackends(report api.Routes, found owners, projects []api.Project) (names []schema.Name) {
	namespaces := map[string]bool{}
	for _, p := range projects {
		namespaces[p.Name.Namespace] = true
	}

	for _, isFailing := range []bool{true, false} {
		for _, class := range report.Classes {
			for _, r := range class.Routes {
				name := serviceOf(r)
				if (r.Failure != "") == isFailing && namespaces[name.Namespace] && found[name] == nil && len(names) < maxSelectors {
					names = lists.AppendNew(names, name)
				}
			}
		}
	}
	return names
}
