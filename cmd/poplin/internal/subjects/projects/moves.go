package projects

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// A host that is no longer selected keeps a project until it sees that a new host has prepared it. It asks the question of the status.
// Only the former hosts are saved: after a restart, the host keeps the project and asks again.

// placement is where the documents want a project, as this node has seen that change.
type placement struct {
	document *schema.Project
	isHere   bool
	// former are the hosts before isHere last changed. It is empty if this node does not know them, and once the project runs here.
	former []string

	// For a project that leaves: whether it may be removed, or else why not.
	isReleased bool
	waitsFor   string
	// olderCopyOn is the result of hostWithOlderCopy.
	olderCopyOn string
}

// notePlacements follows the documents. The caller holds p.mu.
func (p *Projects) notePlacements(c *schema.Config) {
	next := make(map[schema.Name]*placement, len(c.Projects))
	for _, d := range c.Projects {
		pl := &placement{isHere: slices.Contains(d.Nodes, p.o.Node)}

		switch last := p.placements[d.Meta.Name]; {
		case last == nil && !pl.isHere:
			pl.former = p.hostsBefore()[d.Meta.Name]
		case last == nil, last.document.Meta.Name != d.Meta.Name:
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

	// A project with data also waits for its new host if the same commit renames it.
	for _, old := range p.deployer.report.Copies {
		if old.Use == deploy.InUse && next[old.Name] == nil {
			if pl := p.placeRenamed(old, c); pl != nil {
				next[old.Name] = pl
			}
		}
	}
	p.placements = next
}

// placeRenamed returns the placement of a running copy whose Project has gone, if one of other hosts may be its new name.
// The deployer itself compares the copy with a Project of this host. The caller holds p.mu.
func (p *Projects) placeRenamed(old deploy.Copy, c *schema.Config) *placement {
	heirs := lists.Filter(c.Projects, func(d *schema.Project) bool { return d.NameOnHost() == old.ComposeName || d.Path == old.Path })
	if len(heirs) == 0 || slices.ContainsFunc(heirs, func(d *schema.Project) bool { return slices.Contains(d.Nodes, p.o.Node) }) {
		return nil
	}

	last := p.placements[old.Name]
	if last != nil && last.document.Meta.Name == old.Name {
		// A Project that has existed beside the copy's own is no new name of it.
		added := lists.First(heirs, func(d *schema.Project) bool { return p.placements[d.Meta.Name] == nil })
		return &placement{document: cmp.Or(added, heirs[0]), isReleased: added == nil}
	}

	if last != nil {
		if d := findProject(c, last.document.Meta.Name); d != nil && slices.Equal(d.Nodes, last.document.Nodes) {
			return last
		}
	}
	return &placement{document: heirs[0]}
}

// noteMove takes the status of a project. The caller holds p.mu.
func (p *Projects) noteMove(s deploy.Status) {
	switch pl := p.placements[s.Name]; {
	case pl == nil:
	case s.Phase == deploy.Moving:
		wake.Signal(p.moveWork)
	case pl.isHere && len(s.Images) > 0 && s.Phase != deploy.Removing:
		pl.former = nil
	}
}

// moving returns the deploy.Feed.Moving. It does not rely on the report, which may have gone to the previous daemon.
// The caller holds p.mu.
func (p *Projects) moving() map[schema.Name]string {
	out := map[schema.Name]string{}
	for name, pl := range p.placements {
		isRenamed := pl.document.Meta.Name != name
		if pl.isLeaving() && !pl.isReleased && (!isRenamed || p.copyOf(name).HasData) {
			out[name] = cmp.Or(pl.waitsFor, "a new host to prepare it")
		}
	}
	return out
}

// copyOf returns this host's running copy of a project. The caller holds p.mu.
func (p *Projects) copyOf(name schema.Name) deploy.Copy {
	return lists.First(p.deployer.report.Copies, func(c deploy.Copy) bool { return c.Name == name && c.Use == deploy.InUse })
}

func (pl *placement) isLeaving() bool { return !pl.isHere && len(pl.document.Nodes) > 0 }

// advanceMoves asks the peers once about the projects that leave. The next report asks for the next step.
func (p *Projects) advanceMoves(ctx context.Context) (pause time.Duration) {
	config := p.o.Confirmed().Config
	leaving, hosts := p.openMoves(config)

	answers := statusAnswers(ask[statusAnswer](ctx, p, hosts, topicStatus, surveyTimeout))
	isBlocked := func(a *statusAnswer) bool { return len(a.Blocked) > 0 }
	if slices.ContainsFunc(slices.Collect(maps.Values(answers)), isBlocked) {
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

		if pl.olderCopyOn = pl.hostWithOlderCopy(p.copyOf(pl.document.Meta.Name), p.o.Node, answers); pl.olderCopyOn != "" {
			pl.isReleased = false
			pl.waitsFor = "a decision, because " + pl.olderCopyOn + " runs an older copy; " + pl.olderCopyRemedy(p.o.Node)
		}
	}
	return 0
}

// openMoves returns the projects that leave, and their new hosts.
func (p *Projects) openMoves(c *schema.Config) (leaving []*placement, hosts []string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.notePlacements(c)
	for name, own := range p.deployer.projects {
		if pl := p.placements[name]; pl != nil && own.status.Phase == deploy.Moving && pl.isLeaving() {
			leaving = append(leaving, pl)
			hosts = append(hosts, pl.document.Nodes...)
		}
	}
	return leaving, hosts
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

// hostWithOlderCopy returns a new host that has run the project since before this one began to, or "". That happens if a commit
// selects a host again that was dead meanwhile. Docker has started its containers, so no search could refuse them.
func (pl *placement) hostWithOlderCopy(own deploy.Copy, self string, answers statusAnswers) string {
	if !own.HasData || len(pl.former) == 0 || givesUp(pl.document, own, places.Node.Named(self)) {
		return ""
	}

	return lists.First(lists.Without(pl.document.Nodes, pl.former), func(node string) bool {
		return answers[node] != nil && slices.ContainsFunc(answers[node].Copies, func(c deploy.Copy) bool {
			return c.ComposeName == own.ComposeName && c.Use == deploy.InUse && c.Since.Before(own.Since)
		})
	})
}

func (pl *placement) olderCopyRemedy(self string) string {
	name, host := pl.document.Meta.Name, pl.olderCopyOn

	giveUp := places.GiveUp(pl.document, places.Node.Named(self))
	if places.ListOf(pl.document, places.LeaveBehind).Has(places.Node.Named(self)) { // the entry is spent
		giveUp = "run " + deploy.Command(deploy.Stop, name, "--node", self)
	}
	return fmt.Sprintf("to use the newer data, run %s, %s and %s. Otherwise %s",
		deploy.Command(deploy.Stop, name, "--node", host), deploy.Command(deploy.Purge, name, "--node", host),
		deploy.Command(deploy.Move, name, "--to", host), giveUp)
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
