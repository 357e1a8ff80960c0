package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

const pollInterval = 100 * time.Millisecond

var (
	errOnlyRoot   = errors.New("only root can do this")
	errNoDeployer = deploy.Error{
		What: "the deployer does not run", Remedy: "run `systemctl enable --now poplin-deploy` on the host, and then this command again",
	}
)

// applyOutput is where apply shows its progress. Each line begins with the label, or else with the name of the project.
type applyOutput struct {
	out   io.Writer
	label string
}

// apply has the service deploy a project, and follows it to the end.
func (o *options) apply(ctx context.Context, name string, r state.Request, to applyOutput) error {
	// The service may just have started, or the commit may just have arrived.
	status, err := o.findProject(ctx, name)
	for deadline := time.Now().Add(3 * deploy.Interval); err != nil && ctx.Err() == nil && time.Now().Before(deadline); {
		time.Sleep(pollInterval)
		status, err = o.findProject(ctx, name)
	}
	if err != nil {
		return err
	}

	if status.Phase == deploy.Moving {
		return deploy.Error{
			What:   "the Project no longer selects this host, which runs it only until its new host or name has prepared it",
			Remedy: "revert the commit, or see what the move waits for: `poplin status projects`",
		}
	}

	if err := companion.Put(ctx, o.service, applyPath, application{Name: status.Name, Request: r}); err != nil {
		return err
	}

	for shown := ""; ; time.Sleep(pollInterval) {
		if status, err = o.findProject(ctx, status.Name.String()); err != nil {
			return err
		}

		progress := string(status.Phase)
		if status.Phase == deploy.Preparing && status.WaitsFor != "" {
			progress = "waits for " + status.WaitsFor
		}
		if progress != shown && status.Phase != deploy.Stopped { // the deployer has not yet noticed the end of the hold
			shown = progress
			fmt.Fprintf(to.out, "%s: %s\n", cmp.Or(to.label, status.Name.String()), shown)
		}

		switch status.Phase {
		case deploy.OK:
			writeWarnings(to.out, status.Warnings)
			return nil
		case deploy.Refused, deploy.Failed:
			return status.Error
		}
	}
}

func writeWarnings(out io.Writer, warnings []deploy.Error) {
	for _, w := range warnings {
		fmt.Fprintln(out, "warning:", w.What)
		if w.Remedy != "" {
			fmt.Fprintln(out, "  remedy:", w.Remedy)
		}
	}
}

// readReport asks the service.
func (o *options) readReport(ctx context.Context) (*deploy.Report, error) {
	if o.service == nil {
		o.service = companion.NewClient(o.stateDir, deploy.Program)
	}

	switch report, err := companion.Get[deploy.Report](ctx, o.service, deploy.ReportPath); {
	case ctx.Err() != nil:
		return nil, errors.New("interrupted; the deployment goes on")
	case errors.Is(err, fs.ErrPermission):
		return nil, errOnlyRoot
	case err != nil:
		return nil, errNoDeployer
	default:
		return report, nil
	}
}

// onLaptop corrects the error of a command that was meant for the host in POPLIN_HOST. With a deployer, a command stays here.
func onLaptop(err error, verb deploy.Verb, name string) error {
	if host := os.Getenv("POPLIN_HOST"); host != "" && (errors.Is(err, errNoDeployer) || errors.Is(err, errOnlyRoot)) {
		return deploy.Error{
			What:   fmt.Sprintf("%s acts on this machine, and not on %s of POPLIN_HOST. Here, %v", deploy.Program, host, err),
			Remedy: fmt.Sprintf("run `poplin project %s %s`", verb, name),
		}
	}
	return err
}

// findProject returns the status of a Project that no command has stopped.
func (o *options) findProject(ctx context.Context, name string) (deploy.Status, error) {
	report, err := o.readReport(ctx)
	if err != nil {
		return deploy.Status{}, err
	}

	status, err := statusIn(report, name)
	if slices.ContainsFunc(report.Holds, func(h deploy.Hold) bool { return h.Name == status.Name && h.Reason.Stops() }) {
		return status, deploy.Error{What: "a command has stopped the project here", Remedy: "`poplin status projects` says how to go on"}
	}
	return status, err
}

// statusIn returns the status of a Project. Its namespace may be left out if that is "default", or if the name is unique.
func statusIn(report *deploy.Report, name string) (deploy.Status, error) {
	var matches []deploy.Status
	var all []string
	for _, status := range report.Projects {
		all = append(all, status.Name.String())
		if full := status.Name.String(); full == name || full == "default/"+name {
			return status, nil
		}
		if status.Name.Name == name {
			matches = append(matches, status)
		}
	}

	switch len(matches) {
	case 0:
		return deploy.Status{}, cmp.Or(report.Error, deploy.Error{
			What:   "this host has no Project " + name,
			Remedy: "use the name of the document. The host has: " + cmp.Or(strings.Join(all, ", "), "none"),
		})
	case 1:
		return matches[0], nil
	}
	return deploy.Status{}, fmt.Errorf("several Projects are called %s; add the namespace, as in %s", name, matches[0].Name)
}

func (o *options) readFeed(ctx context.Context) (*deploy.Feed, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	return companion.Get[deploy.Feed](ctx, companion.NewClient(o.runDir, deploy.Program), deploy.FeedPath)
}

// owns asks the daemon and not the service, which may not have taken the delivered commit yet.
func (o *options) owns(ctx context.Context, name string) error {
	const no, unknown = exitCode(1), exitCode(2)

	feed, err := o.readFeed(ctx)
	if err != nil {
		return unknown
	}

	commit, err := (&files.Source{Dir: o.syncDir}).Commit()
	switch {
	case err != nil || commit.Documents != feed.Documents:
		return unknown
	case slices.ContainsFunc(feed.Projects, func(p deploy.Project) bool { return p.ComposeName == name }):
		return nil
	}
	return no
}
