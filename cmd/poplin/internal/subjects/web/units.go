package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"
)

const retryDelay = 5 * time.Second

// unitName returns the unit of the proxy in a network namespace.
func unitName(netns string) string { return ingress.Program + "@" + netns + ".service" }

// units has systemd run a unit for each proxy pod, so that a new class needs no command on any host. It acts only at
// the start and when the pods change: systemd restarts a proxy that fails.
type units struct {
	runDir  string
	log     *slog.Logger
	changed chan struct{}

	// resolvers keeps the proxies on the DNS of the cluster, and resolverErr says why that fails.
	resolvers   *systemd.Resolvers
	resolverErr func() error

	mu sync.Mutex
	// wanted are the sorted names of network namespaces. isSet says that set was called.
	wanted []string
	isSet  bool
	err    error
}

func newUnits(o Options) *units {
	resolvers := systemd.NewResolvers()
	return &units{runDir: o.RunDir, log: o.Log, changed: make(chan struct{}, 1), resolvers: resolvers, resolverErr: resolvers.Err}
}

// set names the network namespaces in which proxies are to run.
func (u *units) set(namespaces []string) {
	slices.Sort(namespaces)

	u.mu.Lock()
	defer u.mu.Unlock()

	if !u.isSet || !slices.Equal(u.wanted, namespaces) {
		u.wanted, u.isSet = namespaces, true
		wake.Signal(u.changed)

		services := map[string]string{}
		for _, netns := range namespaces {
			services[unitName(netns)] = netns
		}
		u.resolvers.Set(services)
	}
}

// failure returns why the units are not as wanted, or nil.
func (u *units) failure() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.err
}

// resolverProblems reports that a proxy has lost the resolv.conf of its pod.
func (u *units) resolverProblems() []record.Problem {
	err := u.resolverErr()
	if err == nil {
		return nil
	}

	return []record.Problem{{
		Code: "proxy-resolver-lost", Subject: "host",
		What:   fmt.Sprintf("a proxy may use the host's resolver instead of the cluster's: %v", err),
		Remedy: "run `systemctl restart 'poplin-ingress@*'`; this is checked again within a minute",
	}}
}

// run starts and stops units until ctx ends.
func (u *units) run(ctx context.Context) error {
	if !systemd.Serves(u.runDir) {
		return nil
	}

	var resolvers sync.WaitGroup
	resolvers.Go(func() { u.resolvers.Run(ctx) })
	defer resolvers.Wait()

	for wake.Wait(ctx, u.changed) {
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
	return systemd.With(ctx, func(ctx context.Context, manager systemd.Manager) error {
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
	})
}

// Cleanup stops the proxies of a daemon that has ended, and removes their socket. Their certificates stay.
func Cleanup(ctx context.Context, runDir string) error {
	if systemd.Serves(runDir) {
		if err := convergeUnits(ctx, nil); err != nil {
			return fmt.Errorf("stop the proxies: %w", err)
		}
	}
	return companion.Remove(runDir, ingress.Program)
}
