package project

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
)

const (
	// WatchInterval is the time between two calls of Watch.
	WatchInterval = 5 * time.Second

	// A project is down when it has faults that are at least minFaultTime apart, without quietTime between them.
	// So one restart is no failure, and a crash every half minute is one.
	minFaultTime = 20 * time.Second
	quietTime    = time.Minute

	// keptInterval is the time between two comparisons of the project's files.
	keptInterval = time.Minute
)

// Condition is the state of a project between turns.
type Condition struct {
	// Down says what has stopped working since the last turn.
	Down deploy.Error
	// Images and Kept are those of deploy.Status.
	Images map[string]string
	Kept   []string
}

// watcher is the memory of Watch. A turn resets it.
type watcher struct {
	Condition
	restarts              map[string]int // by container
	firstFault, lastFault time.Time
	hasRestarted          bool // since firstFault
	compared              time.Time
}

// Watch looks at the containers of a project that had a turn. It does not call compose.
func (p *Project) Watch(ctx context.Context) Condition {
	w := &p.watcher
	if p.state.Plan == nil {
		return Condition{}
	}

	if time.Since(w.compared) >= keptInterval {
		w.Kept, _ = p.dir().Check(p.state.Plan.Target.Files, nil) // the next preparation reports errors
		w.compared = time.Now()
	}

	containers, err := p.containers(ctx)
	if err != nil {
		w.note(deploy.Error{What: err.Error(), Remedy: "start Docker"})
		return w.Condition
	}

	if instance := p.host.Docker.Instance(); instance != p.state.Instance {
		isMissing := func(s Service) bool { return len(s.among(containers)) == 0 }
		p.state.Lost = p.state.Broken == "" && slices.ContainsFunc(p.servers(), isMissing)

		if p.revive(ctx, containers) {
			p.state.Instance = instance
			p.unsaved = true
		}
	}
	if p.recordVolumes(containers) || p.unsaved {
		p.unsaved = p.save() != nil
	}

	w.note(p.firstFault(containers))

	w.Images = map[string]string{}
	w.restarts = map[string]int{}
	for _, c := range containers {
		w.restarts[c.ID] = c.RestartCount
		if c.Runs() || w.Images[c.Service()] == "" {
			w.Images[c.Service()] = cmp.Or(c.Config.Labels[imageLabel], c.Config.Image)
		}
	}
	return w.Condition
}

func (w *watcher) note(fault deploy.Error) {
	now := time.Now()

	switch {
	case fault.What != "":
		w.firstFault = cmp.Or(w.firstFault, now)
		w.lastFault = now
		if w.Down.What == "" && now.Sub(w.firstFault) >= minFaultTime {
			w.Down = fault
		}
	case !w.hasRestarted || now.Sub(w.lastFault) >= quietTime:
		w.firstFault = time.Time{}
		w.hasRestarted = false
		w.Down = deploy.Error{}
	}
}

// servers returns the services that should run.
func (p *Project) servers() []Service {
	return filter(p.state.Plan.Services, func(s Service) bool { return s.Kind != Job && !p.isCompleted(s) })
}

func (p *Project) firstFault(containers []docker.Container) deploy.Error {
	for _, s := range p.servers() {
		own := s.among(containers)
		if len(own) < s.Replicas {
			return p.lacksContainer(s)
		}

		for _, c := range own {
			before, isKnown := p.watcher.restarts[c.ID]
			hasRestarted := isKnown && c.RestartCount > before
			p.watcher.hasRestarted = p.watcher.hasRestarted || hasRestarted

			switch {
			case hasRestarted || !works(c):
				return p.failure(s, c, fault(c))
			case s.Pod && !isOn(c, p.state.Plan.Target.Network):
				return deploy.Error{
					What: "service " + s.Name + " is no pod any more, as after `docker compose up`", Remedy: p.applyAgain() + " on the host",
				}
			}
		}
	}
	return deploy.Error{}
}

// revive starts the servers that Docker has not started after a boot or its own restart: those without a restart policy, and those
// whose start has failed. It reports whether none is left that waits for a dependency, or cannot start.
func (p *Project) revive(ctx context.Context, containers []docker.Container) bool {
	isDone := true
	waiting := map[string]bool{}

	for _, s := range p.servers() {
		for _, c := range containers {
			isHealthy := works(c) && c.State.Health.Status != docker.Starting
			if condition := s.DependsOn[c.Service()]; condition != "" {
				waiting[s.Name] = waiting[s.Name] || waiting[c.Service()] || (condition == compose.Healthy && !isHealthy)
			}
		}

		// After a failed start-first, the service also has the containers of the failed version.
		own := s.among(containers)
		stopped := filter(own, func(c docker.Container) bool {
			isSpare := len(own) > s.Replicas && c.Config.Labels[digestLabel] != p.state.Proven[s.Name]
			return c.State.Status == docker.Exited && !isSpare && (!s.AlwaysRestarts || c.State.Error != "")
		})

		if len(stopped) > 0 && (waiting[s.Name] || p.docker(ctx, append([]string{"start"}, ids(stopped)...)...) != nil) {
			isDone = false
		}
	}
	return isDone
}
