package project

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

// startWave gives services their new containers.
func (t *turn) startWave(ctx context.Context, wave []state.Service) error {
	// A renamed service must give up its data and ports first. But a failed job should stop nothing.
	if slices.ContainsFunc(wave, func(s state.Service) bool { return s.Kind != state.Job }) {
		if err := t.retireOrphans(ctx); err != nil {
			return err
		}
	}

	// All old containers go before a new one starts, because a port may move from one service to another.
	var created []batch
	var failure error
	for _, s := range wave {
		t.started = append(t.started, s)

		b, err := t.create(ctx, s)
		if err != nil {
			failure = fmt.Errorf("cannot create service %s: %w", s.Name, err)
			break
		}
		if b.scale > 0 {
			created = append(created, b)
		}
	}

	for _, b := range created {
		if err := t.start(ctx, b); err != nil && failure == nil {
			failure = fmt.Errorf("cannot start service %s: %w", b.Name, err)
		}
	}

	t.began = time.Now()
	return failure
}

// batch is a service with new containers that have not started.
type batch struct {
	state.Service
	scale int // the number of all its containers; 0 if none is new
}

// create makes the missing containers of a service: in place of the old ones, or beside them for start-first.
func (t *turn) create(ctx context.Context, s state.Service) (batch, error) {
	containers, err := t.containers(ctx)
	if err != nil {
		return batch{}, err
	}

	own := s.Among(containers)
	missing := s.Replicas - len(t.current(s, containers))
	if missing <= 0 {
		return batch{}, nil
	}
	t.hasChanged = true
	if t.canResume(ctx, s, containers) {
		return batch{s, s.Replicas}, t.restorePolicies(ctx, own)
	}
	t.log.Info("creating", "service", s.Name)

	// An interrupted compose leaves a container whose name is in the way of the next attempt.
	isBeside := s.StartFirst && slices.ContainsFunc(own, docker.Container.Works)
	useless := lists.Filter(own, func(c docker.Container) bool { return c.State.Status == docker.Created || (isBeside && !c.Works()) })
	if err := t.remove(ctx, useless); err != nil {
		return batch{}, err
	}

	if isBeside {
		b := batch{s, len(own) - len(useless) + missing}
		return b, t.up(ctx, b, "--no-start", "--no-recreate")
	}

	// Any pod of the project may need the service for its requests.
	if s.Kind != state.Job && slices.ContainsFunc(own, docker.Container.Runs) {
		if err := t.drain(ctx, t.pods(containers)); err != nil {
			return batch{}, err
		}
	}

	if t.balancer.IsObstructed() {
		return batch{}, errObstructed
	}

	// Compose runs no hook when it replaces a container.
	if s.HasPreStop {
		if err := t.stop(ctx, lists.Filter(own, docker.Container.Runs)); err != nil {
			return batch{}, err
		}
	}

	b := batch{s, s.Replicas}
	return b, t.up(ctx, b, "--no-start", "--force-recreate")
}

// start connects pods before their process starts. Compose would give them the alias of their service; see dnsNames.
func (t *turn) start(ctx context.Context, b batch) error {
	containers, err := t.containers(ctx)
	if err != nil {
		return err
	}

	network := t.plan.Target.Network
	for _, c := range lists.Filter(containers, func(c docker.Container) bool { return b.Pod && b.Matches(c) }) {
		// The other services of the project may not be ready yet.
		t.drained = append(t.drained, c.ID)

		if !c.IsOn(network) {
			if err := t.docker(ctx, "network", "connect", network, c.ID); err != nil {
				return err
			}
		}
	}

	t.balancer.Drain(t.drained)
	return t.startWithHooks(ctx, b, containers)
}

func (t *turn) up(ctx context.Context, b batch, options ...string) error {
	scale := fmt.Sprint(b.Name, "=", b.scale)
	return t.compose(ctx, slices.Concat([]string{"up", "--no-deps", "--scale", scale}, options, []string{"--", b.Name})...)
}

func (t *turn) compose(ctx context.Context, args ...string) error {
	return t.docker(ctx, append([]string{
		"compose", "--project-name", t.name, "--project-directory", filepath.Join(t.dir().Path, t.plan.Base),
		"--env-file", t.path(state.DotEnvFile), "--file", t.path(state.ResolvedFile), "--file", t.path(state.VolumesFile),
	}, args...)...)
}

// retireOld removes the containers that services have beside their new ones.
func (t *turn) retireOld(ctx context.Context, services []state.Service) error {
	containers, err := t.containers(ctx)
	if err != nil {
		return err
	}

	var old []docker.Container
	for _, s := range services {
		if current := docker.IDs(t.current(s, containers)); len(current) >= s.Replicas {
			old = append(old, lists.Filter(s.Among(containers), func(c docker.Container) bool {
				return !slices.Contains(current[:s.Replicas], c.ID)
			})...)
		}
	}

	// The pods that are still to be replaced may know only the old addresses.
	if !t.hasStartedAll && slices.ContainsFunc(old, docker.Container.Runs) {
		isOutdated := func(c docker.Container) bool {
			return !slices.ContainsFunc(t.plan.Services, func(s state.Service) bool { return s.Matches(c) })
		}
		if err := t.drain(ctx, lists.Filter(t.pods(containers), isOutdated)); err != nil {
			return err
		}
	}
	return t.retire(ctx, old)
}

// retireOrphans removes the containers of services that the project no longer has, and those of other versions of completed jobs.
func (t *turn) retireOrphans(ctx context.Context) error {
	containers, err := t.containers(ctx)
	if err != nil {
		return err
	}

	return t.retire(ctx, lists.Filter(containers, func(c docker.Container) bool {
		return c.IsOurs() && !slices.ContainsFunc(t.plan.Services, func(s state.Service) bool {
			return s.Matches(c) || (s.Name == c.Service() && !(t.state.IsCompleted(s) && c.Runs()))
		})
	}))
}

func (t *turn) retire(ctx context.Context, containers []docker.Container) error {
	t.hasChanged = t.hasChanged || len(containers) > 0

	if err := t.drain(ctx, t.pods(containers)); err != nil {
		return err
	}
	return t.removeUnlessObstructed(ctx, containers)
}

// removeUnlessObstructed removes containers only if the host could start others in their place.
func (t *turn) removeUnlessObstructed(ctx context.Context, containers []docker.Container) error {
	if len(containers) > 0 && t.balancer.IsObstructed() {
		return errObstructed
	}
	return t.remove(ctx, containers)
}

// remove stops containers, and removes them without their volumes.
func (t *turn) remove(ctx context.Context, containers []docker.Container) error {
	if len(containers) == 0 {
		return nil
	}

	if err := t.stop(ctx, containers); err != nil {
		return err
	}
	return t.docker(ctx, append([]string{"rm"}, docker.IDs(containers)...)...)
}

func (t *turn) pods(containers []docker.Container) []docker.Container {
	return lists.Filter(containers, func(c docker.Container) bool { return c.IsOn(t.plan.Target.Network) })
}

// drain returns when containers may stop. The daemon limits the time.
func (t *turn) drain(ctx context.Context, containers []docker.Container) error {
	if len(containers) == 0 {
		return nil
	}

	t.drained = append(t.drained, docker.IDs(containers)...)
	t.balancer.Drain(t.drained)

	for {
		pods, err := t.balancer.Pods(ctx)
		if err != nil {
			return err
		}

		if !slices.ContainsFunc(containers, func(c docker.Container) bool {
			pod, isPod := pods[c.ID]
			return isPod && !pod.Drained
		}) {
			return nil
		}
	}
}
