package systemd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/schema/lists"
)

// Pod has the units of a pod.
type Pod struct {
	Netns string
	// Own is the unit that stands for the pod.
	Own Unit
	// Affected are all units that stop with the pod: its members, and the units that depend on those.
	Affected []Unit
}

// Members returns the units that are in the pod.
func (p Pod) Members() []Unit {
	return lists.Filter(p.Affected, func(u Unit) bool { return slices.Contains(p.Own.dependents(), u.Name) })
}

// PodNames returns the network namespaces of the pods that units refer to, sorted.
func (m Manager) PodNames(ctx context.Context) (names []string, err error) {
	list, err := m.ListUnitsByPatternsContext(ctx, nil, []string{PodUnit("*")})
	for _, u := range list {
		netns, _ := netnsOf(u.Name)
		names = append(names, netns)
	}

	slices.Sort(names)
	return names, err
}

// Pod reads the units of a pod.
func (m Manager) Pod(ctx context.Context, netns string) (Pod, error) {
	all, err := m.WithDependents(ctx, []string{PodUnit(netns)})
	if err != nil {
		return Pod{}, err
	}
	return Pod{Netns: netns, Own: all[0], Affected: all[1:]}, nil
}

// Members returns the units of all pods that systemd has loaded. Those include all that run, wait or are enabled.
func (m Manager) Members(ctx context.Context) (members []Unit, err error) {
	names, err := m.PodNames(ctx)
	for _, netns := range names {
		pod, podErr := m.Pod(ctx, netns)
		members = append(members, pod.Members()...)
		err = errors.Join(err, podErr)
	}
	return members, err
}

// WithDependents reads some units, and after them all that stop with them.
func (m Manager) WithDependents(ctx context.Context, names []string) ([]Unit, error) {
	return m.walk(ctx, names, Unit.dependents)
}

// walk reads some units, and after them all that next leads to.
func (m Manager) walk(ctx context.Context, names []string, next func(Unit) []string) (all []Unit, _ error) {
	names = slices.Clone(names)
	for i := 0; i < len(names); i++ {
		u, err := m.Unit(ctx, names[i])
		if err != nil {
			return nil, err
		}

		all = append(all, u)
		names = lists.AppendNew(names, next(u)...)
	}
	return all, nil
}

// Suspend stops the units of a pod, without waiting for that. It returns those that are to wait for the pod, also with an error.
func (m Manager) Suspend(ctx context.Context, p Pod) (waiting []string, err error) {
	waiting = Names(p.Affected, Unit.IsWanted)
	if err := m.Stop(ctx, []string{p.Own.Name}); err != nil {
		return waiting, err
	}

	// The marks come second, because the stop of a unit removes its mark.
	return waiting, m.MarkWaiting(ctx, waiting)
}

// SuspendAll stops the units of all pods, and waits for that. They return with their pods, if a daemon runs again before the next boot.
func (m Manager) SuspendAll(ctx context.Context) error {
	names, err := m.PodNames(ctx)
	if err != nil {
		return err
	}

	var stopping []string
	for _, netns := range names {
		pod, err := m.Pod(ctx, netns)
		if err != nil {
			return err
		}

		if _, err := m.Suspend(ctx, pod); err != nil {
			return err
		}
		stopping = append(stopping, Names(pod.Affected, Unit.IsUp)...)
	}
	return m.Await(ctx, stopping)
}

// Stop stops some units in the order of their dependencies, without waiting for that.
func (m Manager) Stop(ctx context.Context, names []string) (err error) {
	for _, name := range names {
		if _, stopErr := m.StopUnitContext(ctx, name, "replace", nil); stopErr != nil && !isError(stopErr, noSuchUnit) {
			err = errors.Join(err, fmt.Errorf("stop %s: %w", name, stopErr))
		}
	}
	return err
}

// AddDrain has systemd drain the pod of a running service before that stops.
func (m Manager) AddDrain(ctx context.Context, service string) error {
	return m.start(ctx, drainUnit(service), "ignore-requirements") // so it does not start a service that has just stopped
}

func (m Manager) start(ctx context.Context, name, mode string) error {
	if _, err := m.StartUnitContext(ctx, name, mode, nil); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	return nil
}

// Names returns the names of the units that match.
func Names(all []Unit, matches func(Unit) bool) []string {
	return lists.Map(lists.Filter(all, matches), func(u Unit) string { return u.Name })
}
