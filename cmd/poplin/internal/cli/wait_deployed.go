package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/sync/gitsync"
	"github.com/poplin-net/poplin/cmd/poplin/internal/sync/syncstate"
	"github.com/poplin-net/poplin/reconciler/wake"
	"github.com/poplin-net/poplin/schema"
)

const (
	// deployTimeout is the default timeout of wait deployed. Hosts pull images, and then take turns.
	deployTimeout = 15 * time.Minute
	// failureGrace is how long a failure must last. A deployer that was just switched on or corrected has reported by then.
	failureGrace = 4 * time.Second
)

// deployWait is one run of `wait deployed`.
type deployWait struct {
	// revision is the commit to wait for, or "" for the newest.
	revision string
	// names are the projects to wait for, each as NAME or NAMESPACE/NAME. None stands for all.
	names []string
}

// shortfall is what keeps a wait from its success. The zero value is none.
type shortfall struct {
	text string
	// isFinal says that waiting does not help.
	isFinal bool
}

// run waits until all hosts run the commit. fetch finds the newest one.
func (w deployWait) run(ctx context.Context, fetch *syncWait, stderr io.Writer) error {
	if s, err := fetch.client.BriefStatus(ctx); err == nil && s.Ready && s.Sync == nil {
		return errors.New("this node does not use `poplin sync`, so it knows no commits; run the command on a node that does")
	}
	if w.revision == "" {
		if err := fetch.run(ctx); err != nil {
			return err
		}
	}

	began := time.Now()
	lastHope := began
	missing := shortfall{text: "the daemon is not reachable"}
	for {
		s, statusErr := fetch.client.BriefStatus(ctx)
		projects, err := fetch.client.Projects(ctx)
		if err = cmp.Or(statusErr, err); err == nil {
			missing = w.judge(s, projects)
		} else if ctx.Err() == nil {
			missing = shortfall{text: err.Error()} // the daemon may be restarting
		}

		switch {
		case missing.text == "":
			w.writeWarnings(stderr, projects)
			return nil
		case !missing.isFinal:
			lastHope = time.Now()
		case time.Since(lastHope) >= failureGrace && !mayHaveMissedAck(s, began):
			return errors.New(missing.text)
		}

		if !wake.Wait(ctx, time.After(projectsInterval)) {
			return fmt.Errorf("timed out: %s", missing.text)
		}
	}
}

// writeWarnings prints the warnings of the awaited projects.
func (w deployWait) writeWarnings(out io.Writer, list api.Projects) {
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

// judge returns the worst shortfall of the cluster.
func (w deployWait) judge(s api.Status, list api.Projects) shortfall {
	delivered := cmp.Or(s.Sync, &syncstate.Status{})
	commit := cmp.Or(commitIn(w.revision), w.revision, delivered.Revision)
	label := gitsync.Label(commit)

	// Until this node has confirmed the commit, it may not know all projects and hosts.
	if !wantedRevision(label).is(list.Revision) {
		return awaitCommit(s, delivered.Commits, label)
	}

	projects, unknown := w.choose(list.Projects)
	if unknown != "" {
		return shortfall{fmt.Sprintf("commit %s has no Project %s", label, unknown), true}
	}

	var failures, delays []string
	for _, p := range projects {
		if len(p.Hosts) == 0 {
			failures = append(failures, fmt.Sprintf("%s selects no node; correct its nodeName or nodeSelector, or remove it", p.Name))
		}

		var failed []api.ProjectHost
		for _, h := range awaitedHosts(p) {
			if missing := judgeHost(s, h, commit); missing.isFinal {
				failed = append(failed, api.ProjectHost{Node: h.Node, Error: missing.text, Remedy: h.Remedy})
			} else if missing.text != "" {
				delays = append(delays, fmt.Sprintf("%s on %s: %s", p.Name, h.Node, missing.text))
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
		return shortfall{"commit " + label + " is not deployed:\n" + strings.Join(failures, "\n"), true}
	case len(delays) > 0:
		return shortfall{text: "commit " + label + " is not deployed yet:\n" + strings.Join(delays, "\n")}
	}
	return shortfall{}
}

// awaitCommit returns why this node has not confirmed a commit. fetched has the newest commit first.
func awaitCommit(s api.Status, fetched []syncstate.Commit, label string) shortfall {
	if reason := cmp.Or(refusalOf(s, label, false, true), obstacle(s, label, false)); reason != "" {
		return shortfall{"commit " + label + " does not arrive: " + reason, true}
	}
	if slices.IndexFunc(fetched, func(c syncstate.Commit) bool { return strings.HasPrefix(c.ID, label) }) > 0 {
		return shortfall{"commit " + gitsync.Label(fetched[0].ID) + " has replaced " + label, true}
	}

	_, missing := follows(s, label, false)
	return shortfall{text: "commit " + label + " has not arrived: " + cmp.Or(missing, "it is not confirmed")}
}

// choose returns the projects to wait for, or a name that none has. A name without a namespace matches in all of them.
func (w deployWait) choose(all []api.Project) (chosen []api.Project, unknown string) {
	matches := func(n schema.Name, typed string) bool { return typed == n.Name || typed == n.String() }

	for _, typed := range w.names {
		if !slices.ContainsFunc(all, func(p api.Project) bool { return matches(p.Name, typed) }) {
			return nil, typed
		}
	}
	for _, p := range all {
		if len(w.names) == 0 || slices.ContainsFunc(w.names, func(typed string) bool { return matches(p.Name, typed) }) {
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
func judgeHost(s api.Status, h api.ProjectHost, commit string) shortfall {
	label := gitsync.Label(commit)
	s.Peers = slices.DeleteFunc(slices.Clone(s.Peers), func(p api.Peer) bool { return p.Name != h.Node })
	hasArrived := len(nodesWithout(s, wantedRevision(label), true)) == 0

	switch {
	case h.State == api.ProjectUnknown:
		return shortfall{text: h.Error}
	case h.State == api.ProjectNoDeployer, h.State == api.ProjectStuck && hasArrived:
		return shortfall{h.Error, true}
	case !strings.HasPrefix(h.Commit, commit):
		if reason := refusalOf(s, label, true, true); reason != "" {
			return shortfall{reason, true}
		}
		return shortfall{text: cmp.Or(obstacle(s, label, true), "the deployer has not taken the commit")}
	case h.State == api.ProjectRefused, h.State == api.ProjectFailed:
		return shortfall{string(h.State) + ": " + h.Error, true}
	case h.WaitsFor != "":
		return shortfall{text: "waits for " + h.WaitsFor}
	case h.State != api.ProjectOK:
		return shortfall{text: string(h.State)}
	}
	return shortfall{}
}
