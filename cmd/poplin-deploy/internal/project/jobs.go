package project

import (
	"context"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

// resetJobs forgets the success of the jobs whose results go with a container that the turn replaces.
func (t *turn) resetJobs(ctx context.Context) error {
	containers, err := t.containers(ctx)
	if err != nil {
		return err
	}

	replaced := lists.Filter(t.state.Servers(), func(s state.Service) bool {
		return len(t.current(s, containers)) == 0 && !t.canResume(ctx, s, containers)
	})
	for _, job := range lists.Filter(t.plan.Services, t.state.IsCompleted) {
		if !slices.ContainsFunc(replaced, func(s state.Service) bool { return slices.Contains(job.SetsUp, s.Name) }) {
			continue
		}

		if err := t.remove(ctx, lists.Filter(job.Among(containers), docker.Container.Succeeded)); err != nil {
			return err
		}
		delete(t.state.Completed, job.Name)
		if err := t.save(); err != nil {
			return err
		}
	}
	return nil
}

// recordEndedJobs does what Watch would have done for the undeclared jobs that have ended since its last look, as during the
// preparation of this turn. The turn would start them again. One that sets up a pending service has to run again anyway.
func (t *turn) recordEndedJobs(ctx context.Context, containers []docker.Container) {
	if t.host.Docker.Instance() != t.state.Instance {
		return // no container has ended by itself
	}

	pending := t.pending(containers)
	for _, s := range pending {
		own := s.Among(containers)
		finished := lists.Filter(own, func(c docker.Container) bool { return s.Matches(c) && t.looksFinished(s, c) && t.hasEnded(ctx, c) })
		isNeeded := slices.ContainsFunc(pending, func(other state.Service) bool { return slices.Contains(s.SetsUp, other.Name) })

		if len(own) > 0 && len(finished) == len(own) && !isNeeded {
			t.state.RecordCompletion(s)
		}
	}
}

// anyWaits reports whether one of some services depends on another with a condition.
func anyWaits(services []state.Service, other state.Service, condition compose.Condition) bool {
	return slices.ContainsFunc(services, func(s state.Service) bool { return s.DependsOn[other.Name] == condition })
}

// untilHealthy lets an awaited job pass like a server if a pending service waits for its health. Such a job may need that
// service in order to end, so its end is awaited later.
func (t *turn) untilHealthy(awaited, pending []state.Service) []state.Service {
	out := slices.Clone(awaited)
	for i, s := range out {
		if s.Kind == state.Job && anyWaits(pending, s, compose.Healthy) {
			out[i].Kind = state.Either
			delete(t.state.Proven, s.Name) // an earlier version may have passed that way
		}
	}
	return out
}
