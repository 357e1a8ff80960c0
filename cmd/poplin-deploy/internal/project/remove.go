package project

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
)

// Remove removes the containers that the deployer has made, and the project's networks. Files, volumes and images stay.
func (p *Project) Remove(ctx context.Context) error {
	p.host.forget(p.name)

	if p.state.Plan != nil {
		t := &turn{Project: p, plan: p.state.Plan}
		if err := t.removeAll(ctx); err != nil {
			return fmt.Errorf("cannot remove the project: %w", err)
		}

		p.state.Outcome = Outcome{}
		p.state.Drain = nil
		p.watcher = newWatcher()
		p.balancer.Drain(nil)
		p.log.Info("removed; the data stays", "dir", p.dir().Path)

		if err := p.save(); err != nil {
			return err
		}
	}

	if !exists(p.path(stateFile)) {
		_ = os.Remove(p.path(historyFile))
	}

	err := os.RemoveAll(p.path(privateDir))
	_ = os.Remove(p.path("")) // it is empty if the project never had a turn
	return err
}

func (t *turn) removeAll(ctx context.Context) error {
	containers, err := t.containers(ctx)
	if err != nil {
		return err
	}

	// A person may have recreated containers in the project's directory.
	containers = filter(containers, func(c docker.Container) bool { return !t.isForeign(c) })

	// If the removal is interrupted and reverted, the project needs a turn.
	t.recordVolumes(containers)
	t.recordMounts(containers)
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

	networks, err := t.host.Docker.Networks(ctx)
	for _, n := range filter(networks, func(n docker.Resource) bool { return n.Labels[docker.ProjectLabel] == t.name }) {
		_ = t.docker(ctx, "network", "rm", n.Name) // Docker keeps one that another project uses
	}
	return err
}

// removeInOrder removes each container before those that it depends on.
func (t *turn) removeInOrder(ctx context.Context, containers []docker.Container) error {
	for _, s := range slices.Backward(t.plan.Services) {
		if err := t.removeUnlessObstructed(ctx, s.among(containers)); err != nil {
			return err
		}
		containers = filter(containers, func(c docker.Container) bool { return c.Service() != s.Name })
	}
	return t.removeUnlessObstructed(ctx, containers)
}
