package view

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/schema"
)

// Deployment is what `poplin wait deployed` waits for.
type Deployment struct {
	// Revision is the commit to wait for, or "" for the newest.
	Revision string
	// Names are the projects to wait for, each as NAME or NAMESPACE/NAME. None stands for all.
	Names []string
}

// Shortfall is what keeps a wait from its success. The zero value is none.
type Shortfall struct {
	Text string
	// IsFinal says that waiting does not help.
	IsFinal bool
}

// WriteWarnings prints the warnings of the awaited projects.
func (w Deployment) WriteWarnings(out io.Writer, list api.Projects) {
	projects, _ := w.choose(list.Projects)
	for _, p := range projects {
		var hosts []api.ProjectHost
		for _, h := range p.Hosts {
			hosts = append(hosts, api.ProjectHost{Node: h.Node, Warnings: h.Warnings})
		}

		for _, n := range notesOn(hosts) {
			n.write(out, p)
		}
	}
}

// Judge returns the worst shortfall of the cluster.
func (w Deployment) Judge(s api.Status, list api.Projects) Shortfall {
	delivered := cmp.Or(s.Sync, &syncstate.Status{})
	commit := cmp.Or(progress.CommitIn(w.Revision), w.Revision, delivered.Revision)
	label := syncstate.Label(commit)

	// Until this node has confirmed the commit, it may not know all projects and hosts.
	if !progress.WantedRevision(label).Is(list.Revision) {
		return awaitCommit(s, delivered.Commits, label)
	}

	projects, unknown := w.choose(list.Projects)
	if unknown != "" {
		return Shortfall{fmt.Sprintf("commit %s has no Project %s", label, unknown), true}
	}

	var failures, delays, silent []string
	for _, p := range projects {
		if len(p.Hosts) == 0 && (p.Path != "" || len(p.Copies) == 0) {
			failures = append(failures, fmt.Sprintf("%s selects no node; correct its nodeName or nodeSelector, or remove it", p.Name))
		}

		var failed []api.ProjectHost
		for _, h := range awaitedHosts(p) {
			if missing := judgeHost(s, h, commit); missing.IsFinal {
				failed = append(failed, api.ProjectHost{Node: h.Node, Error: missing.Text, Remedy: h.Remedy})
			} else if missing.Text != "" {
				delays = append(delays, fmt.Sprintf("%s on %s: %s", p.Name, h.Node, missing.Text))
			}
			if h.State == api.ProjectUnknown {
				silent = append(silent, h.Node)
			}
		}

		for _, n := range notesOn(failed) {
			failures = append(failures, fmt.Sprintf("%s on %s: %s", p.Name, strings.Join(n.nodes, ", "), n.text))
			if n.remedy != "" {
				failures = append(failures, "Remedy: "+n.remedy)
			}
		}
	}

	switch {
	case len(failures) > 0:
		return Shortfall{"commit " + label + " is not deployed:\n" + strings.Join(failures, "\n"), true}
	case len(delays) > 0:
		delays = append(explainSilence(s, silent), delays...)
		return Shortfall{Text: "commit " + label + " is not deployed yet:\n" + strings.Join(delays, "\n")}
	}
	return Shortfall{}
}

// awaitCommit returns why this node has not confirmed a commit. fetched has the newest commit first.
func awaitCommit(s api.Status, fetched []syncstate.Commit, label string) Shortfall {
	if reason := cmp.Or(progress.RefusalOf(s, label, false, true), progress.Obstacle(s, label, false)); reason != "" {
		return Shortfall{"commit " + label + " does not arrive: " + reason, true}
	}
	if slices.IndexFunc(fetched, func(c syncstate.Commit) bool { return strings.HasPrefix(c.ID, label) }) > 0 {
		return Shortfall{"commit " + syncstate.Label(fetched[0].ID) + " has replaced " + label, true}
	}

	_, missing := progress.Follows(s, label, false)
	return Shortfall{Text: "commit " + label + " has not arrived: " + cmp.Or(missing, "it is not confirmed")}
}

// choose returns the projects to wait for, or a name that none has. A name without a namespace matches in all of them.
func (w Deployment) choose(all []api.Project) (chosen []api.Project, unknown string) {
	matches := func(n schema.Name, typed string) bool { return typed == n.Name || typed == n.String() }

	for _, typed := range w.Names {
		if !slices.ContainsFunc(all, func(p api.Project) bool { return matches(p.Name, typed) }) {
			return nil, typed
		}
	}
	for _, p := range all {
		if len(w.Names) == 0 || slices.ContainsFunc(w.Names, func(typed string) bool { return matches(p.Name, typed) }) {
			chosen = append(chosen, p)
		}
	}
	return chosen, ""
}

// awaitedHosts leaves out the drained hosts that cannot deploy, unless no other host is selected to run the project.
func awaitedHosts(p api.Project) []api.ProjectHost {
	isAway := func(h api.ProjectHost) bool {
		return h.Drained && (h.State == api.ProjectUnknown || h.State == api.ProjectNoDeployer)
	}
	hasOther := slices.ContainsFunc(p.Hosts, func(h api.ProjectHost) bool { return h.Selected && !isAway(h) })

	return slices.DeleteFunc(slices.Clone(p.Hosts), func(h api.ProjectHost) bool { return isAway(h) && (hasOther || !h.Selected) })
}

// judgeHost returns what a host lacks to run a commit. The state of another commit says nothing about this one.
func judgeHost(s api.Status, h api.ProjectHost, commit string) Shortfall {
	label := syncstate.Label(commit)
	s.Peers = slices.DeleteFunc(slices.Clone(s.Peers), func(p api.Peer) bool { return p.Name != h.Node })
	hasArrived := len(progress.NodesWithout(s, progress.WantedRevision(label), true)) == 0

	switch {
	case h.State == api.ProjectUnknown:
		return Shortfall{Text: describeSilence(s, h)}
	case h.State == api.ProjectNoDeployer, h.State == api.ProjectStuck && hasArrived:
		return Shortfall{h.Error, true}
	case !strings.HasPrefix(h.Commit, commit):
		if reason := progress.RefusalOf(s, label, true, true); reason != "" {
			return Shortfall{reason, true}
		}

		delay := "the deployer has not taken the commit"
		if h.Commit == "" {
			delay = "the deployer has not reported any commit; check that poplin-deploy runs there"
		}
		return Shortfall{Text: cmp.Or(progress.Obstacle(s, label, true), delay)}
	case h.State == api.ProjectRefused, h.State == api.ProjectFailed:
		return Shortfall{string(h.State) + ": " + h.Error, true}
	case h.State == api.ProjectStopped && h.Error != "":
		return Shortfall{"it " + h.Error, true}
	case h.WaitsFor != "":
		return Shortfall{Text: "waits for " + h.WaitsFor}
	case h.State != api.ProjectOK:
		return Shortfall{Text: string(h.State)}
	}
	return Shortfall{}
}
