package project

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/checks"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/images"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/planning"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/queue"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// Prepare checks a target, and gets its images. It changes no container. copyTo copies the target's files into a new directory.
//
// It reads its inputs, checks them, and only then changes something. Two steps cannot keep that order. An adoption moves the project's
// directory during read, because compose needs the env files in it. The checks of the data run during provide, because they need the
// volumes that the images declare.
func (p *Project) Prepare(ctx context.Context, t *state.Target, r state.Request, copyTo func(dir string) error) (*state.Plan, error) {
	in, err := p.read(ctx, t, r, copyTo)
	if err != nil {
		return nil, err
	}

	checked, err := checks.Run(in.Inputs)
	if err != nil {
		return nil, err
	}

	return p.provide(ctx, in, checked)
}

// provide makes the host ready for the turn of a checked version, and returns its plan. It reserves names and mounts, gets the images,
// and saves the files that the turn needs.
func (p *Project) provide(ctx context.Context, in *inputs, checked checks.Result) (*state.Plan, error) {
	v := in.Version
	if err := p.host.reserved.ClaimNames(v, in.Docker.Containers); err != nil {
		return nil, err
	}
	if err := p.saveEdits(in.edits); err != nil {
		return nil, err
	}

	warnings := slices.Concat(in.warnings, checked.Warnings)
	found := planning.Findings{StaleNetworks: checked.StaleNetworks}
	var seen docker.Snapshot
	var err error

	if found.Images, err = p.getImages(ctx, in, &warnings); err == nil {
		seen, err = p.host.observe(ctx) // a pull or a build may have taken long
	}
	if err == nil {
		found.Data, err = p.claimData(ctx, v, found.Images, seen, in.Request.Empty)
	}
	if err != nil {
		p.releaseEarlierAttempts(ctx, found.Images.IDs())
		return nil, err
	}

	if found.HasStartInterval, err = p.host.Docker.HasStartInterval(ctx); err != nil {
		return nil, err
	}
	found.CutOff = p.host.cutOff(ctx, seen.Of(p.name))
	plan := planning.Planner{Version: v, Former: in.former, Past: in.Past, Docker: seen}.Plan(in.Request, found)

	// The history comes first, because its digests may rest on the former resolved file.
	p.history.Prepared = plan.Images
	p.history.Warnings = lists.Map(warnings, func(w deploy.Error) deploy.Error { return Explain(w) })
	p.history.HostFiles = v.HostFileDigests()
	p.past().Prune(plan, seen.Of(p.name))
	if err := p.saveHistory(); err != nil {
		return nil, err
	}
	return plan, p.saveResolved(v)
}

// saveEdits saves a copy of each file in the way of a revert, and then lets the turn replace it.
func (p *Project) saveEdits(edits []version.Edit) error {
	for _, e := range edits {
		if err := cmp.Or(os.MkdirAll(filepath.Dir(e.Copy), 0o700), durable.Replace(e.Copy, e.Content)); err != nil {
			return err
		}

		p.replaceable[e.Name] = e.Content
		p.log.Warn("the revert replaces a file that was changed on this host", "copy", e.Copy)
	}
	return nil
}

// getImages pulls and builds the images of a version. With an error, it returns those that it has got.
func (p *Project) getImages(ctx context.Context, in *inputs, warnings *state.Warnings) (images.Set, error) {
	supplier := images.Supplier{
		Store: p.imageStore(), Queue: in.queue, Workspace: in.workspace, Version: in.Version, Past: in.Past,
		Own: in.Docker.Of(p.name), Pull: in.Request.Pull, Warnings: warnings,
	}

	if err := in.queue.Perform(ctx, queue.Checking, nil, supplier.WarnOfInactiveBases); err != nil {
		return nil, err
	}
	return supplier.Get(ctx)
}

// claimData refuses a version that would lose data, or share it with another project. Otherwise it reserves its mounts.
func (p *Project) claimData(
	ctx context.Context, v *version.Version, got images.Set, seen docker.Snapshot, mayBeEmpty bool,
) (checks.DataResult, error) {
	change := checks.NewDataChange(v, got, &p.state, seen, p.host.RecallAll())
	own := p.recall()

	result, err := change.Check(own, mayBeEmpty)
	if err == nil {
		err = change.CheckLayers(ctx, p.host.Docker, own, mayBeEmpty)
	}
	if err != nil {
		return result, err
	}
	return result, p.host.reserved.ClaimVolumes(change, own, p.balancer.LastFeed().Projects)
}

// saveResolved writes the private files that the turn reads, and removes the work directory.
func (p *Project) saveResolved(v *version.Version) error {
	return cmp.Or(
		jsonfile.Replace(p.path(state.SecretsFile), p.secrets),
		durable.Replace(p.path(state.DotEnvFile), v.DotEnv()),
		durable.Replace(p.path(state.ResolvedFile), []byte(v.Config.Text())),
		os.RemoveAll(p.path(state.WorkTree)),
	)
}
