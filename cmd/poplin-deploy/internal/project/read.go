package project

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"path/filepath"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/checks"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/planning"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/queue"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/overlay/durable"
)

// inputs are what the first phase of a preparation hands to the others.
type inputs struct {
	checks.Inputs
	former   version.Former
	edits    []version.Edit // in the way of a revert
	warnings state.Warnings

	// Builds use these too.
	workspace *version.Workspace
	queue     queue.Client
}

// read returns the inputs of a preparation. Apart from an adoption, it writes only to the project's private directory.
func (p *Project) read(ctx context.Context, t *state.Target, r state.Request, copyTo func(dir string) error) (*inputs, error) {
	in, err := p.readVersion(ctx, t, r, copyTo)
	if err != nil {
		return nil, err
	}

	err = in.queue.Perform(ctx, queue.Checking, nil, func(ctx context.Context) (err error) {
		in.former, err = in.workspace.ReadFormer(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := in.workspace.Complete(in.Version); err != nil {
		return nil, err
	}

	in.Resources = planning.Planner{Version: in.Version, Former: in.former, Past: in.Past, Docker: in.Docker}.Resources()
	in.Feed = p.balancer.LastFeed()
	return in, nil
}

// readVersion is the part of read that ends when compose has resolved the project.
func (p *Project) readVersion(ctx context.Context, t *state.Target, r state.Request, copyTo func(dir string) error) (*inputs, error) {
	p.history.RecallTurn(p.Outcome())

	w, err := p.unpack(t, copyTo)
	if err != nil {
		return nil, err
	}
	seen, err := p.host.observe(ctx)
	if err != nil {
		return nil, err
	}

	if err := p.claim(w.Files, seen, r.Adopt); err != nil {
		return nil, err
	}

	in := &inputs{Inputs: checks.Inputs{Request: r, Past: p.past(), Docker: seen, ConfigDir: p.host.ConfigDir}, workspace: w}
	if err := p.readHome(in); err != nil {
		return nil, err
	}

	warnings, err := checks.Early(w.Files, &p.state, seen, func(name string) bool { return durable.Exists(p.host.stateDirOf(name)) })
	if err != nil {
		return nil, err
	}
	in.warnings = append(in.warnings, warnings...)

	broken, _ := p.state.Failure()
	isRepair := broken != "" || p.past().IsRevert(w.Target)
	in.queue = queue.Client{Queue: &p.host.queue, Project: p.name, IsRepair: isRepair, WaitFor: p.balancer.WaitFor}

	return in, in.queue.Perform(ctx, queue.Checking, nil, func(ctx context.Context) (err error) {
		in.Version, err = w.Resolve(ctx)
		return err
	})
}

// unpack returns a workspace with the committed files of a target, and decrypts them if the Project says so.
func (p *Project) unpack(t *state.Target, copyTo func(dir string) error) (*version.Workspace, error) {
	f := &version.Files{Paths: p.paths(), Name: p.name, Target: t.AsCommitted()}
	w := &version.Workspace{Files: f, Run: p.run, Secrets: &p.secrets}
	if err := w.Copy(copyTo); err != nil || !t.Project.Decrypt {
		return w, err
	}

	p.state.Salt = cmp.Or(p.state.Salt, rand.Text())
	return w, w.Decrypt(p.host.KeyFile)
}

// readHome compares the project's directory with the commit, and adds the env files of the host to the workspace.
func (p *Project) readHome(in *inputs) (err error) {
	w := in.workspace
	if p.past().UndoesFailure(w.Target) {
		in.edits = w.FailedEdits(p.state.Plan.Target.Files, in.Docker.Of(p.name))
	}
	if p.replaceable, err = w.TakenOver(p.history.Decrypted); err != nil {
		return err
	}

	// The preview counts on the replacement of the edits. A turn may replace them only after saveEdits.
	home := p.dirFor(w.Target)
	home.Replaceable = maps.Clone(p.replaceable)
	for _, e := range in.edits {
		home.Replaceable[e.Name] = e.Content
		in.warnings.Add("the revert replaces "+filepath.Join(w.Home, e.Name)+", which was changed on this host after the failed commit",
			"take what you need from "+e.Copy+", and "+p.state.Plan.ApplyAgain())
	}

	if err := checks.HostFiles(w.Files, p.balancer.LastFeed().Node); err != nil {
		return err
	}
	if err := w.AddEnvFiles(home); err != nil || in.Request.Env {
		return err
	}
	return checks.DotEnv(w.Files, &p.history, in.Docker.Of(p.name))
}

// observe returns all containers, networks and volumes of the host.
func (h *Host) observe(ctx context.Context) (seen docker.Snapshot, err error) {
	if seen.Containers, err = h.Docker.Containers(ctx, ""); err != nil {
		return seen, deploy.Error{What: err.Error(), Remedy: "install and start Docker"}
	}
	if seen.Networks, err = h.Docker.Networks(ctx); err != nil {
		return seen, err
	}

	seen.Volumes, err = h.Docker.Volumes(ctx)
	return seen, err
}
