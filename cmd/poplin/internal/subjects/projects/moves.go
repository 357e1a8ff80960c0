package projects

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/lists"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/wake"
	"github.com/poplin-net/poplin/schema"
)

// A host that is no longer selected keeps a project until it sees that a new host has prepared it. It asks the question of the status,
// which release 0.4.0 answers too. Nothing is saved: after a restart, the host keeps the project and asks again.

// placement is where the documents want a project, as this node has seen that change.
type placement struct {
	document *schema.Project
	isHere   bool
	// former are the hosts before isHere last changed. It is empty if this daemon has not seen that, and once the project runs here.
	former []string

	// For a project that leaves: whether it may be removed, or else why not.
	isReleased bool
	waitsFor   string

	// For a project that arrives: the hosts that have its data, and when the peers were last asked.
	origins  []string
	searched time.Time
	// hasData says that a command has decided about the data here, as an import does.
	hasData bool
}

// notePlacements follows the documents. The caller holds p.mu.
func (p *Projects) notePlacements(c *schema.Config) {
	next := make(map[schema.Name]*placement, len(c.Projects))
	for _, d := range c.Projects {
		pl := &placement{isHere: slices.Contains(d.Nodes, p.o.Node)}

		switch last := p.placements[d.Meta.Name]; {
		case last == nil:
		case slices.Equal(last.document.Nodes, d.Nodes):
			pl = last
		case last.isHere == pl.isHere:
			pl.former = last.former
		default:
			pl.former = last.document.Nodes
		}

		pl.document = d
		next[d.Meta.Name] = pl
	}
	p.placements = next
}

// noteMove takes the status of a project that has a document. The caller holds p.mu.
func (p *Projects) noteMove(s deploy.Status) {
	switch pl := p.placements[s.Name]; {
	case s.Phase == deploy.Moving, pl.needsSearch(s):
		wake.Signal(p.moveWork)
	case pl.isHere && len(s.Images) > 0 && s.Phase != deploy.Removing:
		pl.former = nil
		pl.origins = nil
	}
}

// moving returns the deploy.Feed.Moving. It does not rely on the report, which may have gone to the previous daemon.
// The caller holds p.mu.
func (p *Projects) moving() map[schema.Name]string {
	out := map[schema.Name]string{}
	for name, pl := range p.placements {
		if pl.isLeaving() && !pl.isReleased {
			out[name] = cmp.Or(pl.waitsFor, "a new host to prepare it")
		}
	}
	return out
}

func (pl *placement) isLeaving() bool { return !pl.isHere && len(pl.document.Nodes) > 0 }

// advanceMoves asks the peers once about the projects that leave or arrive. The next report asks for the next step.
func (p *Projects) advanceMoves(ctx context.Context) (pause time.Duration) {
	config := p.o.Confirmed().Config
	leaving, arriving, hosts := p.openMoves(config)

	answers := statusAnswers(ask[statusAnswer](ctx, p, hosts, topicStatus, surveyTimeout))
	isBlocked := func(a *statusAnswer) bool { return len(a.Blocked) > 0 }
	if len(arriving) > 0 || slices.ContainsFunc(slices.Collect(maps.Values(answers)), isBlocked) {
		answers = p.askHosts(ctx, config, p.o.Members())
	}
	if ctx.Err() != nil {
		return 0 // the answers are incomplete
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	// If the hosts of a project have changed meanwhile, it has another placement, and these results are dropped.
	for _, pl := range leaving {
		awaited := pl.awaitedHosts(config, p.o.Node, answers)
		pl.isReleased = len(awaited) == 0
		pl.waitsFor = record.JoinNames(awaited) + " to prepare it, and keeps it running until then"
	}
	for _, pl := range arriving {
		pl.origins = answers.hostsWithData(pl.document)
		pl.searched = time.Now()
	}
	return 0
}

// openMoves returns the projects that need answers, and the hosts of those that leave.
func (p *Projects) openMoves(c *schema.Config) (leaving, arriving []*placement, hosts []string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.notePlacements(c)
	for name, own := range p.deployer.projects {
		switch pl := p.placements[name]; {
		case pl == nil:
		case own.status.Phase == deploy.Moving && pl.isLeaving():
			leaving = append(leaving, pl)
			hosts = append(hosts, pl.document.Nodes...)
		case pl.needsSearch(own.status):
			arriving = append(arriving, pl)
		}
	}
	return leaving, arriving, hosts
}

// awaitedHosts is the rule of moves. It returns the hosts for which a former one waits, or none if it may remove the project.
//
// One new host must have the project. After a scale-down, one of the remaining hosts must, because the former one may have the only
// copy. A daemon that does not know which hosts are new waits for all that are not drained.
func (pl *placement) awaitedHosts(c *schema.Config, self string, answers statusAnswers) []string {
	name := pl.document.Meta.Name
	candidates := lists.Without(pl.document.Nodes, pl.former)
	if len(candidates) == 0 {
		candidates = pl.document.Nodes
	}

	lacking := slices.DeleteFunc(slices.Clone(candidates), func(node string) bool {
		a := answers[node]
		return a != nil && (hasPrepared(a.of(name)) || (slices.Contains(a.Blocked, name) && answers.waitsInCycle(node, self)))
	})

	switch {
	case len(lacking) == len(candidates):
		return lacking
	case len(pl.former) > 0:
		return nil
	}
	return slices.DeleteFunc(lacking, func(node string) bool { return isDrained(c, node) })
}

// hasPrepared reports whether a host has got a version of a project past the preparation, and keeps it.
func hasPrepared(h api.ProjectHost) bool {
	switch h.State {
	case api.ProjectWaiting, api.ProjectDeploying, api.ProjectOK, api.ProjectFailed:
		return true
	case api.ProjectMoving, api.ProjectRemoving, api.ProjectStopped:
		return false
	}
	return len(h.Images) > 0
}

// waitsInCycle reports whether a host waits for self, directly or through others, as when two projects with the same port swap hosts.
// One host of a cycle has to remove its project first. That is the one with the lowest name, so the result is false for the others.
func (answers statusAnswers) waitsInCycle(host, self string) bool {
	reached := []string{host}
	for i := 0; i < len(reached); i++ {
		if reached[i] <= self {
			continue
		}

		isKept := func(name schema.Name) bool { return answers[reached[i]].of(name).State == api.ProjectMoving }
		for node, a := range answers {
			if slices.ContainsFunc(a.Blocked, isKept) && !slices.Contains(reached, node) {
				reached = append(reached, node)
			}
		}
	}
	return slices.Contains(reached, self)
}
