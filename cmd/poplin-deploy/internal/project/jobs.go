package project

import (
	"cmp"
	"context"
	"os"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// A job runs once for each digest. That is right only while its results last, and those are in the services that it depends on:
// in their volumes, or else in their containers.

// resultsOf returns the volumes and paths that may have the results of a job. If there are none, it returns services.
func (p *preparation) resultsOf(job string) (storage, services []string) {
	for _, name := range p.withDependencies(job) {
		if name == job {
			continue
		}
		services = append(services, name)

		for _, m := range p.config.Services[name].Volumes {
			if !m.ReadOnly && (m.Type == "volume" || (m.Type == "bind" && p.isDirectory(m.Source))) {
				storage = append(storage, cmp.Or(p.config.Volumes[m.Source].Name, m.Source)+":"+m.Target)
			}
		}
	}

	if len(storage) > 0 {
		return storage, nil
	}
	return nil, services
}

// isDirectory reports whether a mounted path is a directory after the turn. Docker makes one of a path that is missing.
func (p *preparation) isDirectory(path string) bool {
	name, _ := below(p.dir().Path, path)
	info, err := os.Stat(path)
	return !p.isCommitted(name) && (err != nil || info.IsDir())
}

// resetJobs forgets the success of the jobs whose results go with a container that the turn replaces.
func (t *turn) resetJobs(ctx context.Context) error {
	containers, err := t.containers(ctx)
	if err != nil {
		return err
	}

	replaced := lists.Filter(t.servers(), func(s Service) bool {
		return len(t.current(s, containers)) == 0 && !t.canResume(ctx, s, containers)
	})
	for _, job := range lists.Filter(t.plan.Services, t.isCompleted) {
		if !slices.ContainsFunc(replaced, func(s Service) bool { return slices.Contains(job.SetsUp, s.Name) }) {
			continue
		}

		if err := t.remove(ctx, lists.Filter(job.among(containers), docker.Container.Succeeded)); err != nil {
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
		own := s.among(containers)
		finished := lists.Filter(own, func(c docker.Container) bool { return s.matches(c) && t.looksFinished(s, c) && t.hasEnded(ctx, c) })
		isNeeded := slices.ContainsFunc(pending, func(other Service) bool { return slices.Contains(s.SetsUp, other.Name) })

		if len(own) > 0 && len(finished) == len(own) && !isNeeded {
			t.recordCompletion(s)
		}
	}
}

// anyWaits reports whether one of some services depends on another with a condition.
func anyWaits(services []Service, other Service, condition compose.Condition) bool {
	return slices.ContainsFunc(services, func(s Service) bool { return s.DependsOn[other.Name] == condition })
}

// untilHealthy lets an awaited job pass like a server if a pending service waits for its health. Such a job may need that
// service in order to end, so its end is awaited later.
func (t *turn) untilHealthy(awaited, pending []Service) []Service {
	out := slices.Clone(awaited)
	for i, s := range out {
		if s.Kind == Job && anyWaits(pending, s, compose.Healthy) {
			out[i].Kind = Either
			delete(t.state.Proven, s.Name) // an earlier version may have passed that way
		}
	}
	return out
}
