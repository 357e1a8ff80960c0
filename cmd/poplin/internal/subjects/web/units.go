package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// unitRunDir is the run directory in poplin-ingress@.service. The unit cannot work for a daemon with another one.
	unitRunDir = "/run/poplin"
	// managerSocket exists while systemd runs.
	managerSocket = "/run/systemd/private"

	managerTimeout = 10 * time.Second
	retryDelay     = 5 * time.Second
)

// unitName returns the unit of the proxy in a network namespace.
func unitName(netns string) string { return ingress.Program + "@" + netns + ".service" }

// usesSystemd reports whether systemd runs the proxies of the daemon with a run directory.
func usesSystemd(runDir string) bool {
	return durable.Exists(managerSocket) && runDir == unitRunDir
}

// units has systemd run a unit for each proxy pod, so that a new class needs no command on any host. It acts only at
// the start and when the pods change: systemd restarts a proxy that fails.
type units struct {
	runDir  string
	log     *slog.Logger
	changed chan struct{}
	// resolverChanged wakes keepResolvers.
	resolverChanged chan struct{}

	mu sync.Mutex
	// wanted are the sorted names of network namespaces. isSet says that set was called.
	wanted []string
	isSet  bool
	err    error
	// resolverErr is the last result of restoreResolvers.
	resolverErr error
}

func newUnits(o Options) *units {
	return &units{runDir: o.RunDir, log: o.Log, changed: make(chan struct{}, 1), resolverChanged: make(chan struct{}, 1)}
}

// set names the network namespaces in which proxies are to run.
func (u *units) set(namespaces []string) {
	slices.Sort(namespaces)

	u.mu.Lock()
	defer u.mu.Unlock()

	if !u.isSet || !slices.Equal(u.wanted, namespaces) {
		u.wanted, u.isSet = namespaces, true
		wake.Signal(u.changed)
		wake.Signal(u.resolverChanged)
	}
}

// failure returns why the units are not as wanted, or nil.
func (u *units) failure() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.err
}

// run starts and stops units until ctx ends.
func (u *units) run(ctx context.Context) error {
	var resolvers sync.WaitGroup
	resolvers.Go(func() { u.keepResolvers(ctx) })
	defer resolvers.Wait()

	for usesSystemd(u.runDir) && wake.Wait(ctx, u.changed) {
		u.mu.Lock()
		wanted, last := u.wanted, u.err
		u.mu.Unlock()

		err := convergeUnits(ctx, wanted)

		u.mu.Lock()
		u.err = err
		u.mu.Unlock()

		if err != nil && len(wanted) > 0 {
			if last == nil {
				u.log.Warn("cannot start the proxies of ingress classes", "error", err)
			}
			time.AfterFunc(retryDelay, func() { wake.Signal(u.changed) })
		}
	}
	return nil
}

// convergeUnits starts the proxies of some network namespaces, and stops all others. It does not wait for the jobs.
func convergeUnits(ctx context.Context, namespaces []string) error {
	ctx, cancel := context.WithTimeout(ctx, managerTimeout)
	defer cancel()

	manager, err := dbus.NewSystemdConnectionContext(ctx)
	if err != nil {
		return fmt.Errorf("connect to systemd: %w", err)
	}
	defer manager.Close()

	loaded, err := manager.ListUnitsByPatternsContext(ctx, nil, []string{unitName("*")})
	errs := []error{err}
	for _, unit := range loaded {
		if !slices.ContainsFunc(namespaces, func(netns string) bool { return unitName(netns) == unit.Name }) {
			_, err := manager.StopUnitContext(ctx, unit.Name, "replace", nil)
			errs = append(errs, err)
		}
	}

	for _, netns := range namespaces {
		_, err := manager.StartUnitContext(ctx, unitName(netns), "replace", nil)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Cleanup stops the proxies of a daemon that has ended, and removes their socket. Their certificates stay.
func Cleanup(ctx context.Context, runDir string) error {
	if usesSystemd(runDir) {
		if err := convergeUnits(ctx, nil); err != nil {
			return fmt.Errorf("stop the proxies: %w", err)
		}
	}
	return companion.Remove(runDir, ingress.Program)
}
