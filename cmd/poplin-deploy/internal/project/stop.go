package project

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

// A command that stops a project keeps its containers. They may have data outside of their mounts, and they keep
// `docker volume prune` from their volumes. The next turn starts them again, unless their services have changed.

// Stop drains and stops the project's containers, and keeps Docker from starting them after a reboot.
func (p *Project) Stop(ctx context.Context) error {
	if p.state.Plan == nil {
		return p.Remove(ctx) // only what a preparation has left
	}

	p.host.reserved.Forget(p.name)
	t := &turn{Project: p, plan: p.state.Plan}
	if err := t.stopAll(ctx); err != nil {
		return fmt.Errorf("cannot stop the project: %w", err)
	}

	p.watcher = newWatcher()
	p.balancer.Drain(nil)
	return nil
}

func (t *turn) stopAll(ctx context.Context) error {
	containers, err := t.containers(ctx)
	if err != nil {
		return err
	}
	containers = lists.Filter(containers, func(c docker.Container) bool { return !t.paths().IsForeign(c) })

	if t.record.Policies == nil {
		t.record.Policies = map[string]string{}
	}
	restarting := lists.Filter(containers, docker.Container.Restarts)
	for _, c := range containers {
		if c.Restarts() || t.record.Policies[c.ID] == "" {
			t.record.Policies[c.ID] = c.HostConfig.RestartPolicy.String()
		}
	}

	asItWas := t.recall()
	t.record.IsStopped = true
	t.record.Until = cmp.Or(t.record.Until, time.Now().UTC())
	t.state.RecordVolumes(containers)
	t.state.Outcome = state.Outcome{Plan: t.plan}
	t.state.Drain = nil
	if err := cmp.Or(t.saveRecord(), t.save()); err != nil {
		return err
	}

	if len(restarting) > 0 {
		if err := t.docker(ctx, append([]string{"update", "--restart=no"}, docker.IDs(restarting)...)...); err != nil {
			return err
		}
	}

	running := lists.Filter(containers, func(c docker.Container) bool { return !c.HasEnded() })
	if err := t.drain(ctx, t.pods(running)); err != nil {
		return err
	}
	if err := t.clearHooks(ctx); err != nil {
		return err
	}
	if err := t.inReverseOrder(ctx, running, t.stop); err != nil {
		return err
	}
	if len(running) > 0 {
		t.log.Info("stopped; the containers stay")
	}

	// A service may empty its directories when it ends, so they are measured now, like those of a running project.
	return t.recordMountsOf(ctx, containers, asItWas)
}

// canResume reports whether a command has stopped all containers of a service, and they can run again as they are.
func (t *turn) canResume(ctx context.Context, s state.Service, containers []docker.Container) bool {
	own := s.Among(containers)
	isKept := func(c docker.Container) bool { return t.record.Policies[c.ID] != "" && s.Matches(c) }
	if s.Kind == state.Job || len(own) != s.Replicas || len(lists.Filter(own, isKept)) < len(own) {
		return false
	}

	networks, err := t.host.Docker.Networks(ctx)
	return err == nil && !slices.ContainsFunc(own, func(c docker.Container) bool {
		_, fate := t.host.lostNamespace(ctx, c)
		return fate == ownerRemoved || lacksNetwork(c, networks) || slices.Contains(t.plan.Stale, c.ID) || (c.Runs() && !c.Works())
	})
}

// lacksNetwork reports whether a network of a stopped container was removed, as by `docker network prune`.
func lacksNetwork(c docker.Container, networks []docker.Resource) bool {
	for _, endpoint := range c.NetworkSettings.Networks {
		if endpoint.NetworkID != "" && !slices.ContainsFunc(networks, func(n docker.Resource) bool { return n.ID == endpoint.NetworkID }) {
			return true
		}
	}
	return false
}

func (t *turn) restorePolicies(ctx context.Context, containers []docker.Container) error {
	for _, c := range containers {
		if policy := t.record.Policies[c.ID]; policy != c.HostConfig.RestartPolicy.String() {
			if err := t.docker(ctx, "update", "--restart="+policy, c.ID); err != nil {
				return err
			}
		}
	}
	return nil
}
