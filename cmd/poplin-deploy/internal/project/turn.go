package project

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// turn is one run of Deploy.
type turn struct {
	*Project
	plan *state.Plan

	started []state.Service      // so far
	began   time.Time            // when the last of them was started
	ready   map[string]readiness // by container

	drained  []string
	admitted time.Time // when a drain has last ended
	stuck    []string  // the pods of a failed project that were not ready before the turn

	hasChanged, hasStartedAll bool
	culprit                   string
}

// Begin saves that a turn runs, and updates the project's files. If it fails, there is no turn.
func (p *Project) Begin(ctx context.Context, plan *state.Plan) error {
	if err := p.closeNewDir(plan); err != nil {
		return err
	}

	before := p.state.Outcome
	p.state.Plan = plan
	p.state.Unfinished = true

	err := p.save()
	if err == nil {
		t := &turn{Project: p, plan: plan, drained: p.state.Drain}
		err = t.updateFiles(ctx)
	}
	if err == nil {
		err = p.openMountedDir(plan)
	}
	p.replaceable = nil

	if err != nil {
		p.balancer.Drain(p.state.Drain)
		p.state.Outcome = before
		_ = p.save() // if this fails too, a restart resumes the turn
	}
	return err
}

// Deploy runs the unfinished turn, and sets the Outcome. The turn stays unfinished if ctx ends.
func (p *Project) Deploy(ctx context.Context) {
	t, instance, err := p.runTurn(ctx)
	if ctx.Err() != nil {
		return
	}

	// A turn that has changed no container has not ended a crash loop.
	if t.hasChanged || p.state.Broken != "" {
		p.state.Down = deploy.Error{}
		p.watcher = newWatcher()
		p.watcher.deployed = time.Now()
	}
	p.state.Outcome = state.Outcome{Plan: t.plan, Down: p.state.Down}
	p.watcher.compared = time.Time{}

	if err == nil {
		t.drained = nil
		p.state.Adopted = false
		p.state.Recovered = ""
		p.state.Instance = instance
		p.past().RecordImages(t.plan.Images)
	} else {
		p.state.Broken = t.plan.Target.Digest()
		p.state.Error = Explain(err)
		p.state.Instance = cmp.Or(p.state.Instance, instance)
		p.watcher.lastFault = time.Now()
		t.contain(ctx)

		if instance == p.host.Docker.Instance() {
			p.state.Culprit = t.culprit
		}
	}

	p.recordDefinitions(ctx)
	t.recordEnd(ctx, err == nil)
	p.state.Drain = t.drained
	p.balancer.Drain(t.drained)
	p.host.reserved.Forget(p.name)

	p.unsaved = p.save() != nil
	p.releaseImages(ctx)
}

// errObstructed ends a run of a turn before it stops a container.
var errObstructed = errors.New("the host could not start a new container")

// runTurn runs the turn, and returns the instance of Docker with which it began. An obstacle of the host is not the fault of the
// version, so the turn then waits and begins again: the repair may have stopped containers.
func (p *Project) runTurn(ctx context.Context) (t *turn, instance string, err error) {
	for last := (&turn{drained: p.state.Drain}); ; last = t {
		t = &turn{Project: p, plan: p.state.Plan, ready: map[string]readiness{}, drained: last.drained, hasChanged: last.hasChanged}
		for p.balancer.IsObstructed() {
			if err := pause(ctx); err != nil {
				return t, "", err
			}
		}

		p.awaitDocker(ctx)
		instance = p.host.Docker.Instance()

		err = t.run(ctx)
		if err == nil || (!errors.Is(err, errObstructed) && !p.balancer.IsObstructed()) {
			return t, instance, err
		}
		p.log.Warn("waiting for the host; `poplin status` says why", "error", err)
	}
}

// awaitDocker gives Docker time to start, for a turn that a reboot has interrupted.
func (p *Project) awaitDocker(ctx context.Context) {
	for deadline := time.Now().Add(p.host.StartTimeout); time.Now().Before(deadline); {
		if _, err := p.containers(ctx); err == nil || pause(ctx) != nil {
			return
		}
	}
}

// noFreeSubnet matches the errors of Docker 26 and 28 for one network too many.
var noFreeSubnet = regexp.MustCompile(`non-overlapping IPv4 address pool|address pools have been fully subnetted`)

// Explain returns an error as one line with a remedy.
func Explain(err error) deploy.Error {
	const maxLength = 600 // bytes; the last half must hold the cause

	e, ok := errors.AsType[deploy.Error](err)
	if !ok {
		e = deploy.Error{What: err.Error(), Remedy: "remove the cause on the host, which tries again by itself; or commit a correction"}
	}

	if errors.Is(err, syscall.ENOSPC) && !ok {
		e = deploy.Error{What: "no space left on device", Remedy: "free some below /var/lib and /srv; the host tries again by itself"}
	}

	if noFreeSubnet.MatchString(e.What) {
		e.Remedy = "Docker's default has 31 networks: set default-address-pools in /etc/docker/daemon.json, and restart Docker"
	}

	// Docker puts the cause at the end.
	e.What = text.ClipMiddle(strings.Join(strings.Fields(e.What), " "), maxLength)
	return e
}

func (t *turn) run(ctx context.Context) error {
	containers, err := t.containers(ctx)
	if err != nil {
		return err
	}

	t.state.RecordVolumes(containers)
	if err := cmp.Or(t.recordStart(), t.save(), t.updateFiles(ctx), t.writeVolumesFile(ctx)); err != nil {
		return err
	}
	if err := jsonfile.Replace(t.path(deploy.NamesFile), t.plan.LocalNames); err != nil {
		return err
	}

	if err := t.clearHooks(ctx); err != nil {
		return err
	}
	if err := t.removeStaleNetworks(ctx); err != nil {
		return err
	}
	if err := t.resetJobs(ctx); err != nil {
		return err
	}
	if containers, err = t.containers(ctx); err != nil {
		return err
	}

	t.recordEndedJobs(ctx, containers)

	broken, _ := t.state.Failure()
	for id, pod := range t.balancer.LastFeed().Pods {
		if broken != "" && pod.NotReady != "" {
			t.stuck = append(t.stuck, id)
		}
	}

	if err := t.startPending(ctx, containers); err != nil {
		return err
	}
	if err := t.retireOrphans(ctx); err != nil || (len(t.started) == 0 && t.state.Broken == "") {
		return err
	}

	// A new service or a migration can break one that has not changed.
	t.hasStartedAll = true
	return t.complete(ctx, t.plan.Services)
}

// startPending starts the changed services in the order of their dependencies.
func (t *turn) startPending(ctx context.Context, containers []docker.Container) error {
	pending := t.pending(containers)
	hasRunning := func(s state.Service) bool { return slices.ContainsFunc(s.Among(containers), docker.Container.Runs) }
	for len(pending) > 0 {
		var wave []state.Service
		wave, pending = nextWave(pending, hasRunning)

		mustEnd := func(s state.Service) bool { return anyWaits(wave, s, compose.Completed) }
		if err := t.await(ctx, lists.Filter(t.started, mustEnd)); err != nil {
			return err
		}
		if err := t.startWave(ctx, wave); err != nil {
			return err
		}

		awaited := lists.Filter(wave, func(s state.Service) bool { return isAwaited(s, pending, hasRunning) })
		if err := t.complete(ctx, t.untilHealthy(awaited, pending)); err != nil {
			return err
		}
	}
	return nil
}

// complete waits for services, and then removes their old containers.
func (t *turn) complete(ctx context.Context, services []state.Service) error {
	if err := t.await(ctx, services); err != nil {
		return err
	}
	return t.retireOld(ctx, services)
}

// current returns the containers of a service that can stay.
func (t *turn) current(s state.Service, containers []docker.Container) []docker.Container {
	return lists.Filter(containers, func(c docker.Container) bool {
		if s.Kind == state.Job {
			return s.Matches(c) && (c.Runs() || c.Succeeded())
		}

		owner, _ := strings.CutPrefix(c.HostConfig.NetworkMode, "container:")
		hasNetwork := s.NetworkOf == "" || slices.Contains(docker.IDs(containers), owner)
		serves := !s.Pod || (c.IsOn(t.plan.Target.Network) && !slices.Contains(t.stuck, c.ID))
		return s.Matches(c) && c.Works() && hasNetwork && serves && !slices.Contains(t.plan.Stale, c.ID)
	})
}

// pending returns the services that the turn has to start, or to wait for.
func (t *turn) pending(containers []docker.Container) (out []state.Service) {
	for _, s := range t.plan.Services {
		current := t.current(s, containers)
		isComplete := len(current) == s.Replicas && len(s.Among(containers)) == s.Replicas
		losesNetwork := slices.ContainsFunc(out, func(other state.Service) bool { return other.Name == s.NetworkOf })

		if !t.state.IsCompleted(s) && (s.Kind == state.Job || !isComplete || losesNetwork || t.state.Proven[s.Name] != s.Digest) {
			out = append(out, s)
		}
	}
	return out
}

// nextWave returns the services that start together. Like compose, it starts all whose dependencies have started,
// because many files do not declare each one. Only a running service waits for all jobs that can run before it.
func nextWave(pending []state.Service, hasRunning func(state.Service) bool) (wave, rest []state.Service) {
	beforeJob := map[string]bool{}
	for _, s := range slices.Backward(pending) {
		if s.Kind == state.Job || beforeJob[s.Name] {
			beforeJob[s.Name] = true
			for name := range s.DependsOn {
				beforeJob[name] = true
			}
		}
	}

	for i, s := range pending {
		isBlocked := slices.ContainsFunc(pending[:i], func(other state.Service) bool { return s.DependsOn[other.Name] != "" })
		if isBlocked || (len(beforeJob) > 0 && !beforeJob[s.Name] && s.NetworkOf == "" && hasRunning(s)) {
			rest = append(rest, s)
		} else {
			wave = append(wave, s)
		}
	}
	return wave, rest
}

// isAwaited reports whether a service has to work before the turn goes on: because a dependent says so, or because the
// dependent runs and would be stopped in vain. One in the service's network namespace is cut off already.
func isAwaited(s state.Service, pending []state.Service, hasRunning func(state.Service) bool) bool {
	return s.Kind == state.Job || slices.ContainsFunc(pending, func(other state.Service) bool {
		condition, depends := other.DependsOn[s.Name]
		return depends && (condition != compose.Started || (other.NetworkOf != s.Name && (other.Kind == state.Job || hasRunning(other))))
	})
}

// contain limits the harm of a failed turn. It stops new containers that run beside old ones, and jobs that Docker
// would repeat. It drains the pods if a server is out, or runs with the files of another version.
func (t *turn) contain(ctx context.Context) {
	containers, err := t.containers(ctx)
	if err != nil {
		return
	}

	t.drained = nil
	if t.hasExposed(containers) {
		t.drained = docker.IDs(t.pods(containers))
	}

	var failed []docker.Container
	for _, s := range lists.Filter(t.plan.Services, func(s state.Service) bool { return !t.state.IsCompleted(s) }) {
		own := s.Among(containers)
		old := lists.Filter(own, func(c docker.Container) bool { return c.Runs() && !s.Matches(c) })

		switch {
		case s.Kind == state.Job:
			failed = append(failed, lists.Filter(own, func(c docker.Container) bool { return c.RestartCount > 0 })...)
		case len(old) > 0 && s.StartFirst:
			failed = append(failed, lists.Filter(own, s.Matches)...)
			t.state.Proven[s.Name] = old[0].Config.Labels[deploy.DigestLabel]
		case s.Name == t.culprit || len(lists.Filter(own, docker.Container.Works)) < len(own):
			t.drained = docker.IDs(t.pods(containers))
		}
	}

	if len(t.history.Starting) > 0 {
		_ = t.onHooks(ctx, "stop") // one that has timed out; the next turn removes it
	}

	// They stay for their logs, and must not return after a reboot.
	for _, c := range failed {
		if err := cmp.Or(t.docker(ctx, "update", "--restart=no", c.ID), t.docker(ctx, "stop", c.ID)); err != nil {
			t.log.Warn("cannot stop a failed container", "container", c.PlainName(), "error", err)
		}
	}
}
