package project

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	// WatchInterval is the time between two calls of Watch.
	WatchInterval = 5 * time.Second

	// A project is down when it has faults that are at least minFaultTime apart, without quietTime between them.
	// So one restart is no failure, and a crash every half minute is one.
	minFaultTime = 20 * time.Second
	quietTime    = time.Minute

	// freshTime is how long after a turn a single crash is a failure. Other hosts are about to take that version.
	freshTime = 2 * time.Minute

	// shortRun is how long a service may run for its end to be taken for that of a job without any doubt.
	shortRun = 2 * time.Minute

	// keptInterval is the time between two comparisons of the project's files.
	keptInterval = time.Minute
)

// Condition is the state of a project between turns.
type Condition struct {
	// IsFresh says that containers are new, and should be watched more often.
	IsFresh bool
	// The other fields are those of deploy.Status.
	Images   map[string]string
	Ports    []string
	Deployed time.Time
	Kept     []string
	Warnings []deploy.Error
}

// watcher is the memory of Watch.
type watcher struct {
	Condition
	last map[string]docker.Container // by ID
	// ready has the start after which each pod was last ready.
	ready map[string]time.Time
	// missing are the committed files that the host has deleted.
	missing []string

	deployed, compared    time.Time
	measured              time.Time
	firstFault, lastFault time.Time
	hasCrashed            bool // since firstFault
}

func newWatcher() watcher { return watcher{ready: map[string]time.Time{}, lastFault: time.Now()} }

// Watch looks at the containers of a project that had a turn. It updates the Outcome, and does not call compose.
func (p *Project) Watch(ctx context.Context) Condition {
	w := &p.watcher
	if p.state.Plan == nil || p.record.IsStopped {
		return Condition{}
	}

	before := state.Digest(p.state)
	defer func() {
		if p.unsaved || state.Digest(p.state) != before {
			p.unsaved = p.save() != nil
		}
	}()

	w.IsFresh = time.Since(w.deployed) < freshTime
	if time.Since(w.compared) >= keptInterval {
		preview, _ := p.dir().Check(p.state.Plan.Target.Files, nil) // the next preparation reports errors
		w.Kept = preview.Kept
		w.missing = preview.Missing
		w.compared = time.Now()
	}

	containers, err := p.containers(ctx)
	if err != nil {
		p.note(deploy.Error{What: err.Error(), Remedy: "start Docker"})
		return w.Condition
	}

	if instance := p.host.Docker.Instance(); instance != p.state.Instance {
		w.last = nil // no container has ended by itself
		isMissing := func(s state.Service) bool { return len(s.Among(containers)) == 0 }
		p.state.Lost = p.state.Broken == "" && slices.ContainsFunc(p.state.Servers(), isMissing)

		if p.revive(ctx, containers) {
			p.state.Instance = instance
		}
	}

	p.state.RecordVolumes(containers)
	p.watchMounts(ctx, containers)
	bypass := p.diagnose().bypassedProxy(containers)
	p.note(cmp.Or(p.firstFault(ctx, containers), p.rejoin(ctx, containers), bypass))
	p.state.Down = cmp.Or(bypass, p.state.Down) // an open port does not wait, and no other fault may hide it
	w.Warnings = p.currentWarnings(containers)

	w.describe(containers)
	return w.Condition
}

// describe remembers the containers, and sets the fields of the Condition that follow from them.
func (w *watcher) describe(containers []docker.Container) {
	w.Images = map[string]string{}
	w.Ports = nil
	w.Deployed = time.Time{}
	w.last = map[string]docker.Container{}

	for _, c := range containers {
		w.last[c.ID] = c
		if c.Runs() || w.Images[c.Service()] == "" {
			w.Images[c.Service()] = cmp.Or(c.Config.Labels[docker.ImageLabel], c.Config.Image)
		}
		if c.Created.After(w.Deployed) {
			w.Deployed = c.Created.UTC()
		}
		w.Ports = append(w.Ports, c.PublishedPorts()...)
	}

	slices.Sort(w.Ports)
	w.Ports = slices.Compact(w.Ports)
}

// currentWarnings returns those of the last preparation, and those that the containers give rise to.
func (p *Project) currentWarnings(containers []docker.Container) []deploy.Error {
	d := p.diagnose()
	all := append(slices.Clone(p.history.Warnings), d.unappliedFiles(p.history.HostFiles))

	if missing := p.watcher.missing; len(missing) > 0 {
		all = append(all, deploy.Error{
			What:   "the next deployment restores what was deleted on this host: " + p.paths().SomeFiles(missing),
			Remedy: "to remove a file for good, delete it in git",
		})
	}

	for _, s := range p.state.Plan.Services {
		if own := s.Among(containers); len(own) > 0 {
			all = append(all, d.missingFile(own[0]), d.closedDirectory(own[0], hasOnlyPlaceholder), d.doubtfulRun(s, own[0]))
			all = append(all, d.unreadableSecret(own[0]))
		}
	}
	return lists.Filter(all, func(e deploy.Error) bool { return e.What != "" })
}

// note updates the Outcome with the result of one look.
func (p *Project) note(fault deploy.Error) {
	w := &p.watcher
	now := time.Now()

	if fault.What != "" {
		w.firstFault = cmp.Or(w.firstFault, now)
		w.lastFault = now
		if now.Sub(w.firstFault) >= minFaultTime || (w.IsFresh && w.hasCrashed) {
			p.state.Down = cmp.Or(p.state.Down, fault)
		}
		return
	}

	isQuiet := now.Sub(w.lastFault) >= quietTime
	if isQuiet || !w.hasCrashed {
		w.firstFault = time.Time{}
		w.hasCrashed = false
		p.state.Down = deploy.Error{}
	}

	// The culprit may have waited for another project. But it may also work only because it is drained, so it gets one more turn.
	if s, ok := p.culprit(); ok && isQuiet && p.state.Recovered != p.state.Broken {
		p.log.Info("trying again, because the service works now", "service", s.Name)
		p.state.Recovered = p.state.Broken
		p.state.Culprit = ""
	}
}

// culprit returns the server that has failed the turn, if its containers were left running and its hooks have succeeded.
func (p *Project) culprit() (state.Service, bool) {
	for _, s := range p.state.Servers() {
		for _, c := range p.watcher.last {
			if s.Name == p.state.Culprit && s.Matches(c) && c.Runs() && !slices.Contains(p.history.Starting, c.ID) {
				return s, true
			}
		}
	}
	return state.Service{}, false
}

func (p *Project) firstFault(ctx context.Context, containers []docker.Container) deploy.Error {
	services := p.state.Servers()
	if s, ok := p.culprit(); ok {
		services = []state.Service{s} // the turn may not have reached the others
	}

	for _, s := range services {
		own := s.Among(containers)
		if len(own) < s.Replicas {
			return p.diagnose().lacksContainer(s)
		}

		for _, c := range own {
			if fault := p.examine(ctx, s, c); fault.What != "" {
				return fault
			}
		}
	}
	return deploy.Error{}
}

// examine returns the fault of a container, if it has one.
func (p *Project) examine(ctx context.Context, s state.Service, c docker.Container) deploy.Error {
	w := &p.watcher
	last, isKnown := w.last[c.ID]
	hasEnded := p.hasEnded(ctx, c)
	pod, isPod := p.balancer.LastFeed().Pods[c.ID]

	switch {
	case hasEnded && p.looksFinished(s, c):
		p.state.RecordCompletion(s)
	case hasEnded || (isKnown && c.RestartCount > last.RestartCount):
		w.hasCrashed = true
		return p.diagnose().failure(s, c, fault(c))
	case !c.Works():
		return p.diagnose().failure(s, c, fault(c))
	case s.Pod && !c.IsOn(p.state.Plan.Target.Network):
		return deploy.Error{
			What: "service " + s.Name + " is no pod any more, as after `docker compose up`", Remedy: p.state.Plan.ApplyAgain(),
		}
	case isPod && pod.NotReady == "":
		w.ready[c.ID] = c.State.StartedAt
	case isPod && (w.ready[c.ID].Equal(c.State.StartedAt) || time.Since(c.State.StartedAt) > p.host.timeout(s)):
		return p.diagnose().failure(s, c, "is not ready ("+pod.NotReady+")")
	}
	return deploy.Error{}
}

// hasEnded reports whether a container has exited by itself since Watch last saw it run.
func (p *Project) hasEnded(ctx context.Context, c docker.Container) bool {
	return p.watcher.last[c.ID].Runs() && c.State.Status == docker.Exited && !p.host.Docker.WasSignalled(ctx, c.ID)
}

// looksFinished reports whether a container that has ended was a job that nobody has declared.
func (p *Project) looksFinished(s state.Service, c docker.Container) bool {
	return c.Succeeded() && p.state.Plan.MayBeJob(s) && !p.host.hasRunTooLong(c)
}

// hasRunTooLong reports whether a container is too old to be a job that nobody has declared. Workers use `restart: on-failure`,
// and so do short jobs that wait for their database.
func (h *Host) hasRunTooLong(c docker.Container) bool {
	age := time.Since(c.State.StartedAt)
	return age >= h.JobTimeout || (age >= shortRun && c.HostConfig.RestartPolicy.Name == "on-failure")
}

// revive starts the servers that Docker has not started after a boot or its own restart: those without a restart policy, and those
// whose start has failed. It reports whether none is left that waits for a dependency, or cannot start.
func (p *Project) revive(ctx context.Context, containers []docker.Container) bool {
	isDone := true
	waiting := map[string]bool{}

	isJob := map[string]bool{}
	for _, s := range p.state.Plan.Services {
		isJob[s.Name] = s.Kind == state.Job
	}

	for _, s := range p.state.Servers() {
		for _, c := range containers {
			isHealthy := c.Works() && c.State.Health.Status != docker.Starting
			if condition := s.DependsOn[c.Service()]; condition != "" && !isJob[c.Service()] {
				waiting[s.Name] = waiting[s.Name] || waiting[c.Service()] || (condition == compose.Healthy && !isHealthy)
			}
		}

		// After a failed start-first, the service also has the containers of the failed version.
		own := s.Among(containers)
		stopped := lists.Filter(own, func(c docker.Container) bool {
			isSpare := len(own) > s.Replicas && c.Config.Labels[deploy.DigestLabel] != p.state.Proven[s.Name]
			return c.State.Status == docker.Exited && !isSpare && (!s.AlwaysRestarts || c.State.Error != "")
		})

		if len(stopped) > 0 && (waiting[s.Name] || p.docker(ctx, append([]string{"start"}, docker.IDs(stopped)...)...) != nil) {
			isDone = false
		}
	}
	return isDone
}
