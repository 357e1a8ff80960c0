package project

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// This file keeps the inventory.Record of a project up to date, and describes projects to package inventory.

// loadRecord reads the record. For a project of an earlier release, it makes one from the state and the history.
func (p *Project) loadRecord() error {
	if durable.Exists(p.path(state.RecordFile)) {
		return state.LoadJSON(p.path(state.RecordFile), &p.record)
	}

	if plan := p.state.Plan; plan != nil {
		describePlan(&p.record, plan)
		return nil
	}

	// The history has no services, but the state has those of anonymous volumes.
	for _, m := range p.history.Mounts {
		former := docker.Container{Mounts: []docker.Mount{m}}
		former.Config.Labels = map[string]string{docker.ProjectLabel: p.name}
		for service, byPath := range p.state.Volumes {
			if m.Name != "" && byPath[m.Destination] == m.Name {
				former.Config.Labels[docker.ServiceLabel] = service
			}
		}
		p.record.Mounts = append(p.record.Mounts, inventory.MountsOf(former)...)
	}
	return nil
}

func (p *Project) saveRecord() error {
	p.record.Version = inventory.RecordVersion
	return jsonfile.Replace(p.path(state.RecordFile), p.record)
}

func describePlan(r *inventory.Record, plan *state.Plan) {
	r.Document = plan.Target.Project.Name
	r.Path = plan.Target.Project.Path
}

// Recall returns what the deployer knows about the data of a project. That is nothing for an unknown one.
func (h *Host) Recall(name string) (inventory.Project, error) {
	p, err := h.load(name)
	return p.recall(), err
}

// RecallAll returns all projects. The damaged state of one must not keep the others from a backup or a deployment.
func (h *Host) RecallAll() (all []inventory.Project) {
	names, _ := h.Names()
	for _, name := range names {
		p, _ := h.Recall(name)
		all = append(all, p)
	}
	return all
}

func (p *Project) recall() inventory.Project {
	reason := hold.In(p.host.StateDir).Read(p.name).Reason
	out := inventory.Project{
		Name: p.name, Dir: p.dir().Path, Record: p.record, HasRun: durable.Exists(p.path(state.File)),
		IsActive: p.state.Plan != nil && !p.record.IsStopped,
	}

	hasInherited := !out.HasRun && len(p.record.Mounts) > 0
	out.IsKept = p.record.IsStopped || hasInherited || (reason != "" && reason != deploy.Purged && !reason.IsIncomplete())

	if p.state.Plan == nil {
		out.Jobs = lists.Filter(slices.Collect(maps.Keys(p.state.Completed)), func(name string) bool { return p.state.Proven[name] == "" })
	} else {
		isJob := func(s state.Service) bool { return s.Kind == state.Job || p.state.IsCompleted(s) }
		for _, s := range lists.Filter(p.state.Plan.Services, isJob) {
			out.Jobs = append(out.Jobs, s.Name)
		}
	}
	for _, byPath := range p.state.Volumes {
		out.Anonymous = slices.AppendSeq(out.Anonymous, maps.Values(byPath))
	}

	definitions := slices.Collect(maps.Keys(p.state.Definitions))
	if plan := p.state.Plan; plan != nil {
		definitions = slices.AppendSeq(definitions, maps.Keys(plan.Definitions))
		out.IsCommitted = p.committedFiles(plan)
		out.LeftBehind = plan.Target.Project.LeaveBehind
	}

	if p.state.Definitions != nil || p.state.Plan != nil {
		out.Created = []string{}
	}
	for _, key := range definitions {
		if volume, isVolume := strings.CutPrefix(key, state.DefinitionKey("volume", "")); isVolume {
			out.Created = append(out.Created, volume)
		}
	}
	return out
}

// committedFiles returns inventory.Project.IsCommitted. A committed file that has changed since the last turn wrote the files is data,
// such as a database that was committed empty.
func (p *Project) committedFiles(plan *state.Plan) func(path string) bool {
	dir := inventory.Resolve(p.dir().Path)
	written := modified(p.path(state.InventoryFile))

	// A later turn hides an earlier change from the comparison of times.
	kept := sync.OnceValue(func() []string {
		if !p.watcher.compared.IsZero() {
			return p.watcher.Kept
		}
		preview, _ := p.dir().Check(plan.Target.Files, nil) // the next preparation reports errors
		return preview.Kept
	})

	return func(path string) bool {
		name, _ := files.Below(dir, path)
		entry, isListed := plan.Target.Files[name]
		if !isListed || (!modified(path).After(written) && !slices.Contains(kept(), name)) {
			return isListed
		}

		content, err := p.dir().ReadFile(name)
		return err == nil && (entry.IsPrivate() || entry.Has(content))
	}
}

// recordMounts notes the mounts of the project's containers, and which of them have data.
func (p *Project) recordMounts(ctx context.Context, containers []docker.Container) error {
	return p.recordMountsOf(ctx, containers, p.recall())
}

func (p *Project) recordMountsOf(ctx context.Context, containers []docker.Container, own inventory.Project) error {
	volumes, err := p.host.Docker.Volumes(ctx)
	if err != nil {
		return err
	}

	before := state.Digest(p.record)
	isAtHome := func(c docker.Container) bool { return !p.paths().IsForeign(c) }
	host := inventory.Host{Containers: lists.Filter(containers, isAtHome), Volumes: volumes}
	p.record.Mounts = host.Mounts(own)
	p.watcher.measured = time.Now()

	if state.Digest(p.record) == before && p.record.Version > 0 {
		return nil
	}
	return p.saveRecord()
}

// watchMounts notices the first data of a project soon, so that the other nodes know of it if this host dies.
func (p *Project) watchMounts(ctx context.Context, containers []docker.Container) {
	interval := keptInterval
	if !inventory.HasData(p.record.Mounts) && slices.ContainsFunc(p.record.Mounts, func(m inventory.Mount) bool { return !m.ReadOnly }) {
		interval = 0
	}

	if time.Since(p.watcher.measured) >= interval {
		_ = p.recordMounts(ctx, containers) // each decision measures again
	}
}

// Measure brings the result of Copy up to date.
func (p *Project) Measure(ctx context.Context) {
	if containers, err := p.host.Docker.Containers(ctx, p.name); err == nil && durable.Exists(p.path(state.File)) {
		_ = p.recordMounts(ctx, containers) // the last result stays
	}
}

// Copy describes the project's data as it was last measured. The caller adds what a hold says.
func (p *Project) Copy() deploy.Copy {
	c := deploy.Copy{
		Name: p.record.Document, Path: p.record.Path, ComposeName: p.name, Since: p.record.Since, Until: p.record.Until,
		HasData: inventory.HasData(p.record.Mounts) || p.record.Version == 0,
	}
	if plan := p.state.Plan; plan != nil {
		c.LeftBehind = plan.Target.Project.LeaveBehind.String()
	}

	switch {
	case p.record.IsStopped:
		c.Use = deploy.Suspended
	case p.state.Plan != nil:
		c.Use = deploy.InUse
	case durable.Exists(p.path(state.File)):
		c.Use = deploy.Spare
	}
	return c
}

func modified(path string) time.Time {
	info, err := os.Lstat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// recordStart notes that a turn runs the project.
func (t *turn) recordStart() error {
	r := &t.record
	if (!r.Until.IsZero() && !r.IsStopped) || r.IsImported || r.Since.IsZero() {
		r.Since = time.Now().UTC()
	}

	r.Until = time.Time{}
	r.IsStopped = false
	r.IsImported = false
	describePlan(r, t.plan)
	return t.saveRecord()
}

// recordEnd notes the mounts after a turn. Only one that has succeeded forgets the services that the project no longer has.
func (t *turn) recordEnd(ctx context.Context, hasSucceeded bool) {
	r := &t.record
	if hasSucceeded {
		r.Services = nil
		for _, s := range lists.Filter(t.plan.Services, func(s state.Service) bool { return s.Replicas > 0 }) {
			r.Services = append(r.Services, s.Name)
		}
		r.Mounts = lists.Filter(r.Mounts, func(m inventory.Mount) bool { return slices.Contains(r.Services, m.Service) })
		r.Policies = nil
	}

	containers, _ := t.containers(ctx) // then the recorded mounts stay
	for _, c := range lists.Filter(containers, docker.Container.Runs) {
		delete(r.Policies, c.ID)
	}

	_ = cmp.Or(t.recordMounts(ctx, containers), t.saveRecord()) // Watch repeats that
}
