package units

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// The pauses of the follower. It hears of changed pods from the rounds, but must ask systemd about changed units.
const (
	// busyPause follows a pass that has found jobs to wait for.
	busyPause = 250 * time.Millisecond
	// waitingPause follows one that has failed, or has found units that wait or may lose their drain.
	waitingPause = 5 * time.Second
	// resync is the time between two passes over all pods.
	resync = time.Minute
)

// podState is a pod of this node as a round has found it.
type podState struct {
	// exists says that it has a network namespace with inode, or uses that of the host.
	exists, isOnHost bool
	inode            uint64
	isUp, isReady    bool
	// missed is the last time at which its present namespace did not exist. Units that have started before are in a former one.
	missed time.Duration
}

// follower stops and starts units as their pods go and return.
type follower struct {
	log       *slog.Logger
	resolvers *systemd.Resolvers
	files     *heldFiles
	work      chan struct{}

	mu sync.Mutex
	// pods is nil before the first round. Its keys are the names of network namespaces. A pod without an entry was missing at seen.
	pods map[string]podState
	seen time.Duration
	// wantsAll asks the next pass to read all pods.
	wantsAll bool
	problems []record.Problem

	// handled belongs to Run. It has the outcome of the last pass for each pod that units refer to.
	handled map[string]outcome
}

// outcome is what a pass has found and done for one pod.
type outcome struct {
	state podState
	// isBusy says that jobs must end first.
	isBusy bool
	// mayLoseDrain says that a running member gets its drain only from the daemon. A crash ends that, and may be too short for the probes.
	mayLoseDrain bool
	// waiting are the members that wait for the pod, and resolving those that mount its resolv.conf.
	waiting, resolving []string
	// resume and blocked are those of the decision.
	resume, blocked []string
	// unmarked are the units that a stop has left without their marks. Only this list still knows that they have run.
	unmarked []string
	err      error
}

func newFollower(log *slog.Logger, files *heldFiles) *follower {
	return &follower{log: log, files: files, resolvers: systemd.NewResolvers(), work: make(chan struct{}, 1)}
}

// Prepare takes the pods of a round. namespaces is from before that round creates any, so a replaced namespace is seen as missing once.
func (f *follower) Prepare(in round.Inputs, result round.Result, namespaces map[string]uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()

	now := systemd.Now()
	pods := map[string]podState{}
	for _, p := range in.Revision.Config.PodsOn(in.Node) {
		if p.IsClient() {
			continue
		}

		netns := object.NamespaceName(p.Namespace, p.Meta.Name.Name)
		before := f.pods[netns]

		s := podState{isOnHost: p.HostNetwork, isUp: p.HostNetwork || result.PodsUp[netns], isReady: in.Health[p.Meta.Name].Ready}
		s.inode, s.exists = namespaces[netns]
		if p.HostNetwork {
			s.inode, s.exists = 0, true
		}

		s.missed = before.missed
		if !s.exists || (before.exists && before.inode != s.inode) {
			s.missed = now
		}
		pods[netns] = s
	}

	if f.files.prepare(&in) || f.pods == nil || !maps.Equal(pods, f.pods) {
		wake.Signal(f.work)
	}
	f.pods, f.seen = pods, now
}

// followAll implements api.FollowUnits.
func (f *follower) followAll(context.Context, string) (api.Progress, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.wantsAll = true
	wake.Signal(f.work)
	return api.Progress{}, nil
}

// Run follows the pods until ctx ends.
func (f *follower) Run(ctx context.Context) error {
	var resolvers sync.WaitGroup
	resolvers.Go(func() { f.resolvers.Run(ctx) })
	defer resolvers.Wait()

	everything := time.Tick(resync)
	for pause := resync; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-everything:
			_, _ = f.followAll(ctx, "") // it never fails
			continue
		case <-f.work:
		case <-time.After(pause):
		}

		// The end of the daemon must not come between the stop of a unit and its mark.
		err := systemd.With(context.WithoutCancel(ctx), f.pass)
		pause = f.conclude(err)
	}
}

// pass handles the pods that have changed, or are not settled.
func (f *follower) pass(ctx context.Context, m systemd.Manager) error {
	f.mu.Lock()
	pods, seen, wantsAll, removed := f.pods, f.seen, f.wantsAll, f.files.removed()
	f.wantsAll = false
	f.mu.Unlock()

	names, err := m.PodNames(ctx)
	if err != nil || pods == nil {
		return err
	}

	// systemd forgets a pod whose units are stopped, and have no marks.
	for netns, last := range f.handled {
		if len(last.unmarked) > 0 {
			names = lists.AppendNew(names, netns)
		}
	}

	handled := map[string]outcome{}
	for _, netns := range names {
		last, isKnown := f.handled[netns]
		isSettled := isKnown && last.state == pods[netns] && last.state.isUp && last.pause() == resync
		if wantsAll || !isSettled || slices.Contains(removed, netns) {
			last = f.handle(ctx, m, netns, pods[netns], seen)
		}
		handled[netns] = last
	}

	f.resume(ctx, m, handled)

	for _, netns := range removed {
		if o := handled[netns]; !o.isBusy && o.err == nil {
			f.files.release(netns)
		}
	}

	f.handled = handled
	return nil
}

func (o outcome) pause() time.Duration {
	switch {
	case o.isBusy:
		return busyPause
	case o.err != nil, len(o.waiting) > 0, o.mayLoseDrain:
		return waitingPause
	}
	return resync
}

// handle carries out what decide says about a pod, except for starts.
func (f *follower) handle(ctx context.Context, m systemd.Manager, netns string, state podState, seen time.Duration) outcome {
	unmarked := f.handled[netns].unmarked
	if err := m.MarkWaiting(ctx, unmarked); err != nil {
		return outcome{unmarked: unmarked, err: err}
	}

	pod, err := m.Pod(ctx, netns)
	if err != nil {
		return outcome{err: err}
	}

	d := decide(pod, state, seen)
	o := outcome{state: state, isBusy: d.isBusy, waiting: d.waiting, resume: d.resume, blocked: d.blocked}
	o.resolving = systemd.Names(pod.Members(), systemd.Unit.MountsResolvConf)
	o.mayLoseDrain = slices.ContainsFunc(pod.Members(), func(u systemd.Unit) bool { return u.IsServer() && u.IsUp() && !u.AsksForDrain() })

	if d.suspend {
		stopped, err := m.Suspend(ctx, pod)
		f.log.Info("stopping the units of a pod that has gone", "pod", systemd.PodName(netns).String(), "units", stopped)
		if err != nil {
			o.unmarked, o.err = stopped, err
		}
	}
	for _, service := range d.needDrain {
		o.err = errors.Join(o.err, m.AddDrain(ctx, service))
	}
	return o
}

// resume starts the waiting units of the pods that are back. A unit that also needs another pod is left to that one.
func (f *follower) resume(ctx context.Context, m systemd.Manager, handled map[string]outcome) {
	var blocked []string
	for _, o := range handled {
		blocked = append(blocked, o.blocked...)
	}

	for netns, o := range handled {
		if names := lists.Without(o.resume, blocked); len(names) > 0 {
			f.log.Info("starting the units that have waited for a pod", "pod", systemd.PodName(netns).String(), "units", names)
			o.err = errors.Join(o.err, m.Resume(ctx, names))
		}

		o.resume = nil
		handled[netns] = o
	}
}

// conclude passes on what a pass has found, and returns the pause before the next one.
func (f *follower) conclude(err error) (pause time.Duration) {
	var problems []record.Problem
	resolving := map[string]string{}

	pause = outcome{err: err}.pause()
	for _, netns := range slices.Sorted(maps.Keys(f.handled)) {
		o := f.handled[netns]
		pause, err = min(pause, o.pause()), errors.Join(err, o.err)

		for _, name := range o.waiting {
			problems = append(problems, waitingProblem(name, netns, o.state))
		}
		for _, name := range o.resolving {
			resolving[name] = netns
		}
	}

	if err != nil && len(f.handled) > 0 {
		problems = append(problems, failureProblem(err))
	}
	f.resolvers.Set(resolving)

	f.mu.Lock()
	defer f.mu.Unlock()

	f.problems = problems
	return pause
}
