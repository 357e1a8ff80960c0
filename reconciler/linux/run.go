package linux

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/fsnotify/fsnotify"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// auditInterval is how often the host's namespace is read without an event:
	// most settings, for example, have none.
	auditInterval = 5 * time.Second
	// podAudit is the number of audits between reads of all pods.
	podAudit = 12
	// A host skips one audit in a row for each podsPerAudit pods or routesPerAudit routes, and at most maxSkippedAudits.
	podsPerAudit     = 50
	routesPerAudit   = 8
	maxSkippedAudits = podAudit - 1
	// maxPause limits the pause between two checks.
	maxPause = 100 * time.Millisecond
)

// Namespace ids (ip-netns(8)) in the list of stale namespaces.
const (
	hostNSID = -1 // this namespace
	allNSIDs = -2 // every namespace
)

// Run watches managed objects and signals their changes on Changes until ctx
// ends. It is called at most once.
func (t *Target) Run(ctx context.Context) error {
	events, err := openEvents(true, eventGroups[:]...)
	if err != nil {
		return err
	}
	defer events.Close()
	// Pods have many neighbour events, so this socket receives only the host's.
	neighbours, err := openEvents(false, unix.RTNLGRP_NEIGH)
	if err != nil {
		return err
	}
	defer neighbours.Close()
	t.neighbourEvents.Store(neighbours)

	t.receivingEvents.Store(events.all)
	defer t.receivingEvents.Store(false)
	if !events.all {
		t.log.Warn("without CAP_NET_BROADCAST changes inside pods are found only every few seconds", "every", auditInterval)
	}
	t.markStale(allNSIDs) // changes before the sockets were open are unknown

	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		<-ctx.Done()
		return errors.Join(events.Close(), neighbours.Close())
	})
	g.Go(func() error { return t.receiveEvents(ctx, events) })
	g.Go(func() error { return t.receiveEvents(ctx, neighbours) })
	g.Go(func() error { t.watchDirs(ctx); return nil })
	g.Go(func() error { t.runChecks(ctx); return nil })
	return g.Wait()
}

// setWatcher sets the watcher to which readFiles adds the directories of files.
func (t *Target) setWatcher(w *fsnotify.Watcher) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.watcher = w
}

// receiveEvents marks the namespaces of events as stale until ctx ends.
func (t *Target) receiveEvents(ctx context.Context, events *eventSocket) error {
	buf := make([]byte, 64<<10)
	for {
		msgs, nsid, err := events.receive(buf)
		switch {
		case ctx.Err() != nil || errors.Is(err, os.ErrClosed):
			return nil
		case errors.Is(err, errOverflow):
			t.log.Warn("kernel events were lost; reading everything again")
			t.markStale(allNSIDs)
		case err != nil:
			return fmt.Errorf("events: %w", err)
		case nsid != hostNSID || slices.ContainsFunc(msgs, t.isRelevant):
			t.markStale(nsid)
		}
	}
}

// watchDirs marks the host's namespace as stale when the directory of
// namespaces or one with managed files changes.
// All of root's processes share the limits of inotify. Without it, the audits find the changes.
func (t *Target) watchDirs(ctx context.Context) {
	w, err := t.mounts.watch()
	if err != nil {
		t.log.Warn("without inotify, changes of files and namespaces are found by polling", "every", auditInterval, "error", err)
		return
	}
	defer w.Close()

	t.setWatcher(w)
	defer t.setWatcher(nil)
	t.markStale(hostNSID) // the next read adds the directories of files

	for {
		select {
		case <-ctx.Done():
			return
		case <-w.Events:
		case err := <-w.Errors:
			t.log.Warn("events of directories were lost", "error", err)
		}
		t.markStale(hostNSID)
	}
}

// markStale records that a namespace may have changed, and wakes runChecks.
func (t *Target) markStale(nsid int) {
	t.staleMu.Lock()
	t.stale[nsid] = true
	t.staleMu.Unlock()
	wake.Signal(t.woken)
}

// runChecks reads stale namespaces, and signals a change if something differs.
func (t *Target) runChecks(ctx context.Context) {
	tick := wake.NextTick(auditInterval)
	ticks := 0
	resolvers := readResolverFiles()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			tick = wake.NextTick(auditInterval)
			if ticks++; ticks%podAudit == 0 {
				t.markStale(allNSIDs)
			} else if t.needsAudit(ticks) {
				t.markStale(hostNSID)
			}
			if now := readResolverFiles(); now != resolvers {
				resolvers = now
				wake.Signal(t.changes)
			}
			continue
		case <-t.woken:
		}
		start := time.Now()
		if t.differs(ctx) {
			wake.Signal(t.changes)
		}
		// Events without a relevant change take at most a tenth of a CPU,
		// unless a check takes longer than 11 ms.
		wake.Wait(ctx, time.After(min(9*time.Since(start), maxPause)))
	}
}

// needsAudit reports whether to read the host's namespace at a tick. That costs in proportion to its routes, and to the pods,
// whose links it has. So a host with many is read less often, unless a setting has changed or events are missing.
func (t *Target) needsAudit(ticks int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.hostObjects == nil || t.watcher == nil || !t.receivingEvents.Load() {
		return true
	}

	var before []reconciler.Object
	routes := 0
	for _, o := range t.hostObjects.Objects {
		switch o.Kind() {
		case reconciler.KindSysctl:
			before = append(before, o)
		case reconciler.KindRoute:
			routes++
		}
	}

	every := 1 + min(max(len(t.pods)/podsPerAudit, routes/routesPerAudit), maxSkippedAudits)
	if ticks%podAudit%every == 0 {
		return true
	}
	return !slices.Equal(before, t.readSysctls("")) || bridgeNetfilter() != t.bridgeNF || readConntrack() != t.conntrack
}

// readResolverFiles returns the host's DNS configuration, on which the desired state depends.
func readResolverFiles() [2]string {
	host, _ := os.ReadFile("/etc/resolv.conf") // either may be missing
	resolved, _ := os.ReadFile("/run/systemd/resolve/resolv.conf")

	return [2]string{string(host), string(resolved)}
}

// differs reads what is stale. It reports whether an input changed, or whether
// the state differs from both the last result of Observe and the desired state
// of the last Apply.
func (t *Target) differs(ctx context.Context) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.refresh(ctx); err != nil {
		// The next observation reports the error if it persists.
		return ctx.Err() == nil
	}
	inputs := t.inputsChanged
	t.inputsChanged = false
	return inputs || !slices.Equal(t.seen.Conflicts, t.returned.Conflicts) ||
		len(reconciler.Diff(t.seen.State, t.returned.State)) > 0 && len(reconciler.Diff(t.seen.State, t.desired)) > 0
}

// dropStale discards the observations of stale namespaces. Unless Run receives
// events, it discards all. The caller holds t.mu.
func (t *Target) dropStale() {
	t.staleMu.Lock()
	stale := t.stale
	t.stale = map[int]bool{}
	t.staleMu.Unlock()
	all := stale[allNSIDs] || !t.receivingEvents.Load()
	if all || stale[hostNSID] {
		t.hostObjects = nil
	}
	for _, p := range t.pods {
		if all {
			p.operations, p.unreadable = 0, nil
		}
		if all || stale[p.nsid] && p.unreadable == nil {
			p.group = nil
		}
	}
}

// refresh reads the namespaces without an observation, and the host's with
// them: it has the names of the pods' veth peers. The caller holds t.mu.
func (t *Target) refresh(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	t.dropStale()
	complete := t.hostObjects != nil
	for _, p := range t.pods {
		complete = complete && p.group != nil
	}
	if complete {
		return nil
	}
	t.hostObjects = nil
	conflicts, err := t.findPods()
	if err != nil {
		return err
	}
	var groups []*reconciler.Group
	for _, p := range t.pods {
		if p.group == nil && p.unreadable == nil {
			p.unreadable = t.readPod(p)
		}
		if p.unreadable != nil {
			t.assumePod(p)
		}
		groups = append(groups, p.group)
	}
	host, more, err := t.readHost()
	if err != nil {
		return err
	}
	t.hostObjects = &reconciler.Group{Name: "linux host", Objects: host}
	t.seen = reconciler.Observation{
		State: reconciler.NewState(append(groups, t.hostObjects)...), Conflicts: append(conflicts, more...),
	}
	if len(reconciler.Diff(t.seen.State, t.desired)) == 0 {
		// The same group pointers make the caller's Diff cheap.
		t.seen.State = t.desired
	}
	return nil
}
