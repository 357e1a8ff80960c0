package projects

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	// surveyTimeout is how long peers may take to describe their projects, and freshFor how long their answers are reused.
	surveyTimeout = 2500 * time.Millisecond
	freshFor      = 400 * time.Millisecond

	// Limits for each project in an answer. Gossip drops streams of more than 1 MiB.
	maxKept     = 20
	maxError    = 1000
	maxWarnings = 5
	maxWarning  = 400
)

// statusAnswer describes the projects of one host.
type statusAnswer struct {
	Projects map[schema.Name]api.ProjectHost `json:"projects,omitempty"`
	// Others is the state of each project that the deployer has not reported.
	Others api.ProjectHost `json:"others"`

	// Blocked are the projects with deploy.Status.Blocked.
	Blocked []schema.Name `json:"blocked,omitempty"`
	// These are those of the deploy.Report.
	Holds    []deploy.Hold `json:"holds,omitempty"`
	Removed  []string      `json:"removed,omitempty"`
	Identity string        `json:"identity,omitempty"`
	Copies   []deploy.Copy `json:"copies,omitempty"`
	// Memory is that of the node. A peer gets only the part that it may lack.
	Memory memory `json:"memory,omitempty"`
}

// statusAnswers has the answers by node.
type statusAnswers map[string]*statusAnswer

func (a *statusAnswer) of(name schema.Name) api.ProjectHost {
	if host, found := a.Projects[name]; found {
		return host
	}
	return a.Others
}

func (p *Projects) answerStatus(asker string) *statusAnswer {
	config := p.o.Confirmed().Config
	isSelected := len(p.selected(config)) > 0

	p.mu.Lock()
	defer p.mu.Unlock()

	p.notePlacements(config)

	d := &p.deployer
	problem := d.problem()
	a := &statusAnswer{
		Projects: map[schema.Name]api.ProjectHost{},
		Others:   api.ProjectHost{State: api.ProjectPending, Commit: d.report.Commit, Error: problem.What, Remedy: problem.Remedy},
		Holds:    currentHolds(d.report.Holds, config, p.o.Node), Removed: d.report.Removed,
		Identity: d.report.Identity, Copies: d.report.Copies, Memory: p.memory,
	}
	if asker != p.o.Node {
		a.Memory = p.memory.toldTo(asker)
	}

	switch {
	case problem.Code == "":
	case d.presence() == running:
		a.Others.State = api.ProjectStuck
	default:
		a.Others.State = api.ProjectNoDeployer
		if !isSelected {
			return a
		}
	}

	for name, own := range d.projects {
		s := own.status
		host := a.Others
		if problem.Code == "" {
			host.State = api.ProjectState(s.Phase)
			host.WaitsFor = fmt.Sprintf("%.*s", maxError, cmp.Or(d.obstacleOf(s), own.waitsFor, s.WaitsFor))
			host.Error = fmt.Sprintf("%.*s", maxError, s.Error.What)
			host.Remedy = remedyOf(s.Phase, s.Error)

			if s.Blocked {
				a.Blocked = append(a.Blocked, name)
			}
		}

		host.Images = s.Images
		host.Ports = text.Shorten(s.Ports, maxKept)
		host.Services = own.services(p.applied)
		host.Deployed = s.Deployed
		host.Warnings = warningsOf(s)
		host.Kept = text.Shorten(s.Kept, maxKept)
		a.Projects[name] = host
	}
	return a
}

// warningsOf returns the warnings of a project within the limits.
func warningsOf(s deploy.Status) (out []api.ProjectWarning) {
	for i, w := range s.Warnings {
		if i == maxWarnings {
			return append(out, api.ProjectWarning{What: fmt.Sprintf("and %d more", len(s.Warnings)-i)})
		}
		out = append(out, api.ProjectWarning{What: fmt.Sprintf("%.*s", maxWarning, w.What), Remedy: fmt.Sprintf("%.*s", maxWarning, w.Remedy)})
	}
	return out
}

// obstacleOf returns the obstacle of the host, if a project has work to do.
func (d *deployer) obstacleOf(s deploy.Status) string {
	if s.Phase == deploy.OK {
		return ""
	}
	return d.obstacle
}

// Describe adds the numbers of projects to the status, if there are any.
func (p *Projects) Describe(s *api.Status, _ round.Snapshot) {
	config := p.o.Confirmed().Config
	own := p.answerStatus(p.o.Node)
	for _, d := range p.selected(config) {
		own.Projects[d.Meta.Name] = own.of(d.Meta.Name)
	}
	if len(config.Projects) == 0 && len(own.Projects) == 0 {
		return
	}

	s.Projects = &api.ProjectCounts{Total: len(config.Projects), Here: map[api.ProjectState]int{}}
	for _, host := range own.Projects {
		s.Projects.Here[host.State]++
	}
}

// askHosts returns the answers of this node, of the selected ones, and of those that may still run a removed project.
func (p *Projects) askHosts(ctx context.Context, c *schema.Config, members peerlist.Snapshot) statusAnswers {
	var hosts []string
	for _, d := range c.Projects {
		hosts = append(hosts, d.Nodes...)
	}
	for _, peer := range members.Peers {
		if peer.Deployer.Seen {
			hosts = append(hosts, peer.Name)
		}
	}

	answers := statusAnswers{}
	maps.Copy(answers, p.survey.Get(ctx, questions.Ages{Fresh: freshFor}, func(ctx context.Context) map[string]*statusAnswer {
		return ask[statusAnswer](ctx, p, hosts, topicStatus, surveyTimeout)
	}))

	answers[p.o.Node] = p.answerStatus(p.o.Node)
	return answers
}

// List returns the projects of all nodes.
func (p *Projects) List(ctx context.Context) api.Projects {
	confirmed := p.o.Confirmed()
	config := confirmed.Config
	members := p.o.Members()
	answers := p.askHosts(ctx, config, members)

	paths := map[schema.Name]string{}
	hosts := map[schema.Name][]string{}
	for _, d := range config.Projects {
		paths[d.Meta.Name] = d.Path
		hosts[d.Meta.Name] = slices.Clone(d.Nodes)
	}
	for node, a := range answers {
		for name := range a.Projects {
			hosts[name] = append(hosts[name], node)
		}
		for _, h := range a.Holds {
			hosts[h.Name] = slices.Clone(hosts[h.Name]) // lists a project that has nothing but a copy
		}
	}

	out := api.Projects{APIVersion: api.APIVersion, Kind: "Projects", Node: p.o.Node, Revision: confirmed.ID, Projects: []api.Project{}}
	for _, name := range slices.SortedFunc(maps.Keys(hosts), schema.Name.Compare) {
		listed := api.Project{Name: name, Path: paths[name], Hosts: []api.ProjectHost{}}

		slices.Sort(hosts[name])
		for _, node := range slices.Compact(hosts[name]) {
			host := api.ProjectHost{State: api.ProjectUnknown, Error: "the node does not answer"}
			if a := answers[node]; a != nil {
				host = a.of(name)
			} else if isExternal(members.Peer(node)) {
				host = api.ProjectHost{State: api.ProjectNoDeployer, Error: "an external node cannot deploy projects", Remedy: externalRemedy}
			}

			host.Node = node
			host.Selected = slices.Contains(hostsOf(config, name), node)
			host.Drained = isDrained(config, node)
			listed.Hosts = append(listed.Hosts, host)
		}

		if d := findProject(config, name); d != nil {
			listed.ComposeName = d.NameOnHost()
			listed.Decrypt = d.Decrypt
			listed.DataLeftOn = answers.hostsWithData(d)
		}
		answers.describeCopies(&listed)
		out.Projects = append(out.Projects, listed)
	}
	return out
}
