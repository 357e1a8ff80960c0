package project

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// Remove removes the containers that the deployer has made, and the project's networks. Files, volumes and images stay.
func (p *Project) Remove(ctx context.Context) error {
	p.host.reserved.Forget(p.name)

	if p.state.Plan != nil {
		t := &turn{Project: p, plan: p.state.Plan}
		if err := t.removeAll(ctx); err != nil {
			return fmt.Errorf("cannot remove the project: %w", err)
		}

		p.state.Outcome = state.Outcome{}
		p.state.Drain = nil
		p.record.IsStopped = false
		p.record.Policies = nil
		p.record.Until = cmp.Or(p.record.Until, time.Now().UTC())
		p.watcher = newWatcher()
		p.balancer.Drain(nil)
		p.log.Info("removed; the data stays", "dir", p.dir().Path)

		if err := cmp.Or(p.save(), p.saveRecord()); err != nil {
			return err
		}
	}

	if !durable.Exists(p.path(state.File)) {
		_ = os.Remove(p.path(state.HistoryFile))
		_ = os.Remove(p.path(state.RecordFile))
		p.record = inventory.Record{}
	}

	err := os.RemoveAll(p.path(state.PrivateDir))
	_ = os.Remove(p.path("")) // it is empty if the project never had a turn
	return err
}

func (t *turn) removeAll(ctx context.Context) error {
	containers, err := t.containers(ctx)
	if err != nil {
		return err
	}

	// A person may have recreated containers in the project's directory.
	containers = lists.Filter(containers, func(c docker.Container) bool { return !t.paths().IsForeign(c) })

	// If the removal is interrupted and reverted, the project needs a turn.
	t.state.RecordVolumes(containers)
	_ = t.recordMounts(ctx, containers) // the state is saved next, and reports a full disk
	t.state.Removing = true
	if err := t.save(); err != nil {
		return err
	}
	if err := t.drain(ctx, t.pods(containers)); err != nil {
		return err
	}

	if err := t.clearHooks(ctx); err != nil {
		return err
	}
	if err := t.removeInOrder(ctx, containers); err != nil {
		return err
	}

	_ = t.recordMounts(ctx, containers) // a service may have emptied a directory when it ended

	networks, err := t.host.Docker.Networks(ctx)
	for _, n := range lists.Filter(networks, func(n docker.Resource) bool { return n.Labels[docker.ProjectLabel] == t.name }) {
		_ = t.docker(ctx, "network", "rm", n.Name) // Docker keeps one that another project uses
	}
	return err
}

// removeStaleNetworks removes networks with their containers. Compose creates the new ones.
func (t *turn) removeStaleNetworks(ctx context.Context) error {
	networks, err := t.host.Docker.Networks(ctx)
	if err != nil {
		return err
	}

	for _, n := range lists.Filter(networks, func(n docker.Resource) bool { return slices.Contains(t.plan.StaleNetworks, n.ID) }) {
		containers, err := t.containers(ctx)
		if err != nil {
			return err
		}

		if err := t.drain(ctx, t.pods(containers)); err != nil {
			return err
		}
		if err := t.removeInOrder(ctx, lists.Filter(containers, func(c docker.Container) bool { return c.IsOn(n.Name) })); err != nil {
			return err
		}
		if err := t.docker(ctx, "network", "rm", n.ID); err != nil {
			return err
		}
	}
	return nil
}

// removeInOrder removes each container before those that it depends on.
func (t *turn) removeInOrder(ctx context.Context, containers []docker.Container) error {
	return t.inReverseOrder(ctx, containers, t.removeUnlessObstructed)
}

// inReverseOrder calls a function with the containers of each service, before those of the services that it depends on.
func (t *turn) inReverseOrder(
	ctx context.Context, containers []docker.Container, do func(context.Context, []docker.Container) error,
) error {
	for _, s := range slices.Backward(t.plan.Services) {
		if err := do(ctx, s.Among(containers)); err != nil {
			return err
		}
		containers = lists.Filter(containers, func(c docker.Container) bool { return c.Service() != s.Name })
	}
	return do(ctx, containers)
}
