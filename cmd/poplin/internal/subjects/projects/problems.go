package projects

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Remedies that problems and the list of projects share.
const (
	enableRemedy   = "run `systemctl enable --now poplin-deploy` on that host, or select other nodes in the Project"
	journalRemedy  = "run `systemctl status poplin-deploy` and `journalctl -u poplin-deploy` on that host"
	externalRemedy = "select other nodes in the Project"
	commitRemedy   = "correct or revert the commit"
	movingRemedy   = "complete the move to the new host, or revert its commit; until then, `docker start` starts a stopped container"
)

// remedyOf returns the remedy of a project's error. A host takes no fix for a project that moves away.
func remedyOf(phase deploy.Phase, e deploy.Error) string {
	if phase == deploy.Moving && e.What != "" {
		return movingRemedy
	}
	return e.Remedy
}

// noteErrors keeps the errors of a new status. It must be called before update.
func (p *project) noteErrors(s deploy.Status) {
	unknown := deploy.Error{What: "the journal of poplin-deploy has the cause"}

	if s.Phase == deploy.Refused {
		p.refusal = cmp.Or(s.Error, unknown)
	} else if (s.Phase != deploy.Preparing && s.Phase != deploy.Paused) || s.Digest != p.status.Digest {
		p.refusal = deploy.Error{}
	}

	switch {
	case s.Broken == "" && s.Phase != deploy.Failed:
		p.failure = deploy.Error{}
	case s.Phase == deploy.Refused: // the error is that of the refusal
		p.failure = cmp.Or(p.failure, unknown)
	default:
		p.failure = cmp.Or(s.Error, unknown)
	}
}

// Problems reports what keeps projects from running as the documents say.
func (p *Projects) Problems(snap round.Snapshot) []record.Problem {
	config := p.o.Confirmed().Config
	out := externalHosts(config, snap.Inputs.Members)

	p.mu.Lock()
	defer p.mu.Unlock()

	d := &p.deployer
	if d.presence() == running && len(d.report.Readable) > 0 {
		out = append(out, readableProblem(d.report.Readable))
	}

	// A host that no Project selects may switch its deployer off, whatever that has last reported.
	if len(p.selected(config)) == 0 && (d.presence() != running || len(d.projects) == 0) {
		return out
	}

	if problem := d.problem(); problem.Code != "" {
		out = append(out, problem)
	}
	for _, s := range d.report.Projects {
		out = append(out, d.projects[s.Name].problems()...)

		if pl := p.placements[s.Name]; pl != nil && pl.olderCopyOn != "" && s.Phase == deploy.Moving {
			out = append(out, record.Problem{
				Code: "project-outdated", Subject: "project " + s.Name.String(), Remedy: pl.olderCopyRemedy(p.o.Node),
				What: fmt.Sprintf("project %s runs on %s with older data than this host has", s.Name, pl.olderCopyOn),
			})
		}
	}
	return out
}

// readableProblem reports the directories of projects that the deployer has left open to the users of the host.
func readableProblem(names []string) record.Problem {
	return record.Problem{
		Code: "projects-readable", Subject: "deployer",
		What: fmt.Sprintf("all users of this host can read the projects in %s: %s", deploy.ProjectsDir, record.JoinNames(names)),
		Remedy: fmt.Sprintf("run `chgrp %[1]s %[2]s && chmod 750 %[2]s`, and add the users who need these files to that group",
			deploy.ReadersGroup, deploy.ProjectsDir),
	}
}

// problem returns why the deployer takes no commits, or the zero value.
func (d *deployer) problem() (none record.Problem) {
	switch presence := d.presence(); {
	case presence == silent, presence == absent && d.published.Seen:
		return record.Problem{
			Code: "deployer-down", Subject: "deployer", Remedy: journalRemedy,
			What: "poplin-deploy has stopped reporting, so no commit is deployed",
		}
	case presence == absent:
		return record.Problem{
			Code: "deployer-missing", Subject: "deployer", Remedy: enableRemedy,
			What: "a Project selects this node, but poplin-deploy does not run",
		}
	case d.report.Error.What != "":
		return record.Problem{
			Code: "deployer-stuck", Subject: "deployer", Remedy: cmp.Or(d.report.Error.Remedy, journalRemedy),
			What: "poplin-deploy takes no commits: " + d.report.Error.What,
		}
	}
	return none
}

// problems that alert have the digest in their subjects: all hosts share one alert, and the next bad commit gets another.
func (p *project) problems() (out []record.Problem) {
	s := p.status
	version := func(digest string) string { return fmt.Sprintf("%s#%08x", s.Name, versionOf(s.Name, digest)) }

	if p.failure.What != "" {
		effect := ""
		if len(p.outages) > 0 {
			effect = "; Services with no ready endpoint: " + record.JoinNames(p.outages)
		}

		out = append(out, record.Problem{
			Code: "project-failed", Subject: "project " + version(cmp.Or(s.Broken, s.Digest)),
			What:   fmt.Sprintf("project %s has failed: %s%s", s.Name, p.failure.What, effect),
			Remedy: cmp.Or(remedyOf(s.Phase, p.failure), commitRemedy),
		})
	}
	if p.refusal.What != "" {
		// A project without containers here may have been stopped on another host, or under another name.
		effect := ""
		if len(s.Images) > 0 {
			effect = ", and nothing was stopped on this host"
		}

		out = append(out, record.Problem{
			Code: "project-refused", Subject: "project " + version(s.Digest),
			What:   fmt.Sprintf("project %s is refused%s: %s", s.Name, effect, p.refusal.What),
			Remedy: cmp.Or(p.refusal.Remedy, commitRemedy),
		})
	}

	if s.Phase == deploy.Stopped {
		out = append(out, record.Problem{
			Code: "project-stopped", Subject: "project " + s.Name.String(),
			What:   fmt.Sprintf("project %s is stopped by a command, although its Project selects this node", s.Name),
			Remedy: "`poplin status projects` says why, and which command starts it",
		})
	}

	if warnings := warningsOf(s); len(warnings) > 0 {
		what := fmt.Sprintf("project %s: %s", s.Name, warnings[0].What)
		if len(warnings) > 1 {
			what += fmt.Sprintf(" (and %d more; see `poplin status projects`)", len(s.Warnings)-1)
		}

		out = append(out, record.Problem{
			Code: "project-warning", Subject: "project " + s.Name.String(), What: what, Remedy: cmp.Or(warnings[0].Remedy, commitRemedy),
		})
	}
	return out
}

// externalHosts reports the selected nodes that run no daemon, and so cannot report that themselves.
func externalHosts(c *schema.Config, members peerlist.Snapshot) []record.Problem {
	var names []string
	for _, peer := range members.Peers {
		selects := func(d *schema.Project) bool { return slices.Contains(d.Nodes, peer.Name) }
		if peer.External && slices.ContainsFunc(c.Projects, selects) {
			names = append(names, peer.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}

	return []record.Problem{{
		Code: "deployer-unsupported", Subject: "peers", Remedy: externalRemedy,
		What: "a Project selects external nodes, which cannot deploy it: " + record.JoinNames(names),
	}}
}
