package project

import (
	"context"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
)

// minRun is how long a worker must run for its end to be planned. After shorter runs, Docker too slows the restarts down.
const minRun = 10 * time.Second

// lastRun is what the last look at a container has found.
type lastRun struct {
	started time.Time
	// restarts counts all, and planned those that were no crash.
	restarts, planned int
}

// containers returns those of the project, as if their planned restarts had not happened. Many workers exit with 0 after
// some time or some tasks, and rely on their restart policy. For a pod or a published port, each restart is an outage.
func (p *Project) containers(ctx context.Context) ([]docker.Container, error) {
	all, err := p.host.Docker.Containers(ctx, p.name)
	if err != nil {
		return nil, err
	}

	runs := map[string]lastRun{}
	for i, c := range all {
		if c.IsOn(p.state.Plan.Target.Network) || len(c.HostConfig.PortBindings) > 0 {
			continue
		}

		last, isKnown := p.runs[c.ID]
		hasRunLong := func(started time.Time) bool { return c.State.FinishedAt.Sub(started) >= minRun }

		switch {
		case c.RestartCount < last.restarts: // a person has started it
			last.planned = 0
		case isKnown && c.RestartCount == last.restarts+1 && hasRunLong(last.started) && p.host.Docker.LastRunSucceeded(ctx, c):
			last.planned++
		}
		runs[c.ID] = lastRun{started: c.State.StartedAt, restarts: c.RestartCount, planned: last.planned}

		all[i].RestartCount -= last.planned
		if c.State.Status == docker.Restarting && c.State.ExitCode == 0 && hasRunLong(c.State.StartedAt) {
			all[i].State.Status = docker.Running
			all[i].State.Health.Status = "" // Docker calls a container unhealthy when it ends
		}
	}

	p.runs = runs
	return all, nil
}
