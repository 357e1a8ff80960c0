package projects

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/drains"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// handler has all that a deployer can ask of the daemon.
func (p *Projects) handler() http.Handler {
	mux := http.NewServeMux()

	mux.HandleFunc("GET "+deploy.FeedPath, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(p.feed()) // fails only if the deployer has disconnected
	})

	mux.HandleFunc("PUT "+deploy.ReportPath, func(w http.ResponseWriter, r *http.Request) {
		var report deploy.Report
		if err := json.NewDecoder(r.Body).Decode(&report); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		p.receive(report)
	})

	// Before the first round, a feed would say that no container is a pod.
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.lastRound().Inputs.Revision == nil {
			http.Error(w, "it is still starting", http.StatusServiceUnavailable)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

func (p *Projects) receive(report deploy.Report) {
	config := p.o.Confirmed().Config
	obstacle := p.o.Obstacle()

	p.mu.Lock()
	defer p.mu.Unlock()

	p.deployer.report = report
	p.notePlacements(config)

	next := make(map[schema.Name]*project, len(report.Projects))
	for _, s := range report.Projects {
		own := cmp.Or(p.deployer.projects[s.Name], &project{})
		own.noteErrors(s)
		own.update(s)
		next[s.Name] = own

		p.noteMove(s)
		if own.noteSearch(s) {
			wake.Signal(p.searchWork)
		}
		if document := findProject(config, s.Name); document != nil {
			p.renewExcuses(own, document)
		}
		if obstacle != "" && own.isPending() {
			own.move = standBack
		} else if slices.Equal(hostsOf(config, s.Name), []string{p.o.Node}) {
			own.advance(p.o.Node, nil)
		}
		if own.isWanted() {
			wake.Signal(p.turnWork)
		}
	}

	p.deployer.heard = time.Now()
	p.deployer.obstacle = obstacle
	p.deployer.projects = next
	p.publish()
	p.setDrains(report.Drain)

	if len(p.excuses) > 0 {
		wake.Signal(p.excuseWork)
	}
}

func (p *Projects) feed() deploy.Feed {
	confirmed := p.o.Confirmed()
	cluster := confirmed.Config.Cluster
	probed := p.o.Probed()

	f := deploy.Feed{Node: p.o.Node, Network: containers.NetworkName(cluster), Turns: map[schema.Name]string{}, Pods: map[string]deploy.Pod{}}
	if cluster.DNS.Enabled {
		f.DNS = cluster.DNS.Addresses
	}
	for _, pod := range confirmed.Config.PodsOn(p.o.Node) {
		f.HostPorts = append(f.HostPorts, pod.HostPorts...)
	}

	f.Secrets = map[string]schema.ProjectSecrets{}
	for _, d := range p.selected(confirmed.Config) {
		f.Secrets[d.NameOnHost()] = d.Secrets
		f.Projects = append(f.Projects, deploy.Project{
			Name: d.Meta.Name, ComposeName: d.NameOnHost(), Named: d.ComposeName != "",
			Path: d.Path, Files: d.Files, Profiles: d.Profiles, Pods: d.Pods, Jobs: d.Jobs, Decrypt: d.Decrypt,
			LeaveBehind: places.ListOf(d, places.LeaveBehind),
		})
	}

	f.SkipExport = map[string]places.List{}
	for _, d := range confirmed.Config.Projects {
		if list := places.ListOf(d, places.SkipExport); list != nil {
			f.SkipExport[d.NameOnHost()] = list
		}
	}

	p.mu.Lock()
	// Without a subnet, Docker has no network for pods yet. Projects that were not read would seem to be removed.
	if len(p.applied.Result.Subnets) > 0 && !slices.Contains(confirmed.Config.SkippedKinds, "Project") {
		f.Documents = confirmed.Digest
	}
	p.notePlacements(confirmed.Config)
	f.Moving = p.moving()
	f.Searches = map[schema.Name]deploy.Search{}
	f.Obstacle = p.deployer.obstacle
	for name, own := range p.deployer.projects {
		if own.search.ID != "" {
			f.Searches[name] = own.search.Search
		}
		if own.move == start {
			f.Turns[name] = own.status.Digest
			own.isSent = true
		}
	}
	for _, c := range p.applied.containers {
		if c.Engine == schema.Docker {
			d, name := p.drains[c.ID], c.PodName()
			f.Pods[c.ID] = deploy.Pod{NotReady: p.applied.notReady(name, probed[name].Reason), Drained: d != nil && d.IsDone()}
		}
	}
	p.mu.Unlock()

	p.checkListeners(confirmed.Config, f.Pods)
	return f
}

// notReady returns why Services cannot use a pod of this node, or "".
func (r lastRound) notReady(name schema.Name, probeFailure string) string {
	switch pod, found := drains.FindPod(r.Result.View.Self.Pods, name); {
	case !found:
		return "it has not become a pod; `poplin status` says why"
	case pod.Ready:
		return ""
	}
	return cmp.Or(r.Inputs.EngineHealth(name), probeFailure, "it has not been checked yet")
}

// selected returns the projects that the documents want on this node.
func (p *Projects) selected(c *schema.Config) []*schema.Project {
	return slices.DeleteFunc(slices.Clone(c.Projects), func(d *schema.Project) bool { return !slices.Contains(d.Nodes, p.o.Node) })
}

// hostsOf returns the nodes that the documents select for a project.
func hostsOf(c *schema.Config, name schema.Name) []string {
	if document := findProject(c, name); document != nil {
		return document.Nodes
	}
	return nil
}

func findProject(c *schema.Config, name schema.Name) *schema.Project {
	i, found := slices.BinarySearchFunc(c.Projects, name, func(d *schema.Project, n schema.Name) int { return d.Meta.Name.Compare(n) })
	if !found {
		return nil
	}
	return c.Projects[i]
}
