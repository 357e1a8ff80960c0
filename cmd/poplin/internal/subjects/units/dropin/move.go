package dropin

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// Result says what Add or Remove has done.
type Result struct {
	// Units are the names of the unit and of its sockets.
	Units []string
	// Pod is the pod that they are in now, or "". An instance that loses its own drop-in may still have that of its template.
	Pod     string
	Changed bool
	// Started are the units that run again, and Waiting those that start when their pod is there.
	Started, Waiting []string
}

// Add puts a unit into a pod, with the sockets that listen for it. It restarts the units that run, and starts no other.
func Add(ctx context.Context, m systemd.Manager, name string, pod schema.Name) (Result, error) {
	unit, name, err := load(ctx, m, name)
	if err != nil {
		return Result{}, err
	}

	netns := object.NamespaceName(pod.Namespace, pod.Name)
	if err := checkJoin(unit, name); err != nil {
		return Result{}, err
	}

	names, err := withSockets(ctx, m, unit, name)
	if err != nil {
		return Result{}, err
	}
	return move(ctx, m, names, func(name string) []byte { return content(name, netns) })
}

// Remove takes a unit and its sockets out of their pod. It restarts those that run or wait, in the network of the host.
func Remove(ctx context.Context, m systemd.Manager, name string) (Result, error) {
	unit, canonical, err := load(ctx, m, name)
	switch path, isOwn := Source(unit); {
	case err != nil && durable.Exists(Path(name)): // the unit's package is gone, or it is masked
		changed, err := write(name, nil)
		return Result{Units: []string{name}, Changed: changed}, errors.Join(err, m.ReloadContext(ctx))
	case err != nil:
		return Result{}, err
	case unit.Netns() != "" && !isOwn:
		return Result{}, fmt.Errorf("`poplin unit add` has not put %s into its pod; delete the lines that name the pod from %s", canonical, path)
	case isOwn && unitOf(path) != canonical:
		return Result{}, fmt.Errorf("%s is in its pod as an instance of a template; run `%s` for all instances", canonical,
			text.Command("poplin unit remove %s", unitOf(path)))
	}

	names, err := withSockets(ctx, m, unit, canonical)
	if err != nil {
		return Result{}, err
	}
	return move(ctx, m, names, func(string) []byte { return nil })
}

// sampleInstance stands for all instances of a template, which systemd cannot load by itself.
const sampleInstance = "@poplin-sample."

func isTemplate(name string) bool { return strings.HasSuffix(name, "@"+filepath.Ext(name)) }

// load reads a unit, or an instance of a template. It also returns the name without aliases.
func load(ctx context.Context, m systemd.Manager, name string) (_ systemd.Unit, canonical string, _ error) {
	asked := name
	if isTemplate(name) {
		asked = strings.Replace(name, "@.", sampleInstance, 1)
	}

	unit, err := m.Unit(ctx, asked)
	switch {
	case err != nil:
		return unit, "", err
	case unit.Load == "not-found":
		return unit, "", fmt.Errorf("this host has no unit %s; after you have written its file, run `systemctl daemon-reload`", name)
	case unit.Load != "loaded":
		return unit, "", fmt.Errorf("%s has the state %s; see `%s`", name, unit.Load, text.Command("systemctl status %s", name))
	}
	return unit, strings.Replace(unit.Name, sampleInstance, "@.", 1), nil
}

// earlyUnits start before the daemon, so a unit that starts before one of them cannot wait for a pod.
var earlyUnits = []string{"sysinit.target", "basic.target", "network-pre.target", "network.target", "poplin.service"}

// checkJoin returns why a unit cannot be put into a pod.
func checkJoin(unit systemd.Unit, name string) error {
	path, isOwn := Source(unit)
	parts := slices.DeleteFunc(unit.List("ConsistsOf"), systemd.IsHelper)
	early := lists.First(unit.List("Before"), func(other string) bool { return slices.Contains(earlyUnits, other) })

	switch {
	case unit.Properties["Transient"] == true:
		return fmt.Errorf("%s is transient, and is gone once it stops; give it a file in %s", name, unitDir)
	case unit.Netns() != "" && !isOwn:
		return fmt.Errorf("%s puts %s into the pod %s; delete the lines that name the pod, and run `systemctl daemon-reload`",
			path, name, systemd.PodName(unit.Netns()))
	case strings.HasPrefix(filepath.Base(unit.Text("FragmentPath")), "poplin") && strings.HasPrefix(path, "/usr/"):
		return fmt.Errorf("%s is a part of Poplin", name)
	case early != "":
		return fmt.Errorf("%s starts before %s, and so before there are pods", name, early)
	case unit.Text("Type") == "oneshot" && len(parts) > 0:
		return fmt.Errorf("%s only groups other units, which would stay on the host; name %s", name, strings.Join(parts, " or "))
	}
	return nil
}

// withSockets returns the name of a unit, after those of its sockets on the network. They would accept connections past the pod's policies.
func withSockets(ctx context.Context, m systemd.Manager, unit systemd.Unit, name string) (names []string, _ error) {
	for _, trigger := range unit.List("TriggeredBy") {
		if !strings.HasSuffix(trigger, ".socket") {
			continue
		}

		socket, err := m.Unit(ctx, trigger)
		if err != nil {
			return nil, err
		}

		// An entry has a type and an address. That of a Unix socket begins with / or @.
		listeners, _ := socket.Properties["Listen"].([][]any)
		if slices.ContainsFunc(listeners, func(l []any) bool { return strings.Contains(fmt.Sprint(l[1]), ":") }) {
			names = append(names, strings.Replace(trigger, sampleInstance, "@.", 1))
		}
	}
	return append(names, name), nil
}

// move gives some units other drop-ins. The units stop with their former settings, so their pod is drained.
func move(ctx context.Context, m systemd.Manager, names []string, contentOf func(name string) []byte) (Result, error) {
	instances, err := instancesOf(ctx, m, names)
	if err != nil {
		return Result{}, err
	}

	affected, err := m.WithDependents(ctx, instances)
	if err != nil {
		return Result{}, err
	}

	r := Result{Units: names}
	for _, name := range names {
		changed, err := write(name, contentOf(name))
		if err != nil {
			return r, err
		}
		r.Changed = r.Changed || changed
	}

	// A command that was killed may have changed only the files.
	r.Changed = r.Changed || slices.ContainsFunc(affected[:len(instances)], func(u systemd.Unit) bool {
		_, isLoaded := Source(u)
		return isLoaded != (contentOf(u.Name) != nil)
	})
	if !r.Changed {
		r.Waiting = systemd.Names(affected, func(u systemd.Unit) bool { return u.IsWaiting })
	} else if err = errors.Join(m.Stop(ctx, instances), m.Await(ctx, instances), m.ReloadContext(ctx)); err == nil {
		err = r.restart(ctx, m, instances, systemd.Names(affected, systemd.Unit.IsWanted))
	}

	unit, _, loadErr := load(ctx, m, names[len(names)-1])
	if unit.Netns() != "" {
		r.Pod = entryOf(unit).Pod.String()
	}
	return r, errors.Join(err, loadErr)
}

// instancesOf replaces each template among some names by its instances that systemd has loaded, unless they have a drop-in of their own.
func instancesOf(ctx context.Context, m systemd.Manager, names []string) (instances []string, _ error) {
	for _, name := range names {
		if !isTemplate(name) {
			instances = append(instances, name)
			continue
		}

		list, err := m.ListUnitsByPatternsContext(ctx, nil, []string{strings.Replace(name, "@.", "@*.", 1)})
		if err != nil {
			return nil, err
		}
		for _, u := range list {
			if !durable.Exists(Path(u.Name)) && !strings.Contains(u.Name, sampleInstance) {
				instances = append(instances, u.Name)
			}
		}
	}
	return instances, nil
}

// restart starts the wanted units that a move has stopped. Those that need a missing pod are left to the daemon.
func (r *Result) restart(ctx context.Context, m systemd.Manager, moved, wanted []string) error {
	var podless []string
	for _, name := range moved {
		unit, err := m.Unit(ctx, name)
		if err != nil {
			return err
		}
		if unit.Netns() != "" && !systemd.HasNamespace(unit.Netns()) {
			podless = append(podless, name)
		}
	}

	blocked, err := m.WithDependents(ctx, podless)
	if err != nil {
		return err
	}

	r.Waiting = systemd.Names(blocked, func(u systemd.Unit) bool { return slices.Contains(wanted, u.Name) })
	starting := lists.Without(wanted, r.Waiting)
	if err := errors.Join(m.MarkWaiting(ctx, r.Waiting), m.Resume(ctx, starting), m.Await(ctx, starting)); err != nil {
		return err
	}

	var errs []error
	for _, name := range starting {
		unit, err := m.Unit(ctx, name)
		if err == nil && unit.State == "failed" {
			err = fmt.Errorf("%s has failed to start again; see `%s`", name, text.Command("journalctl -u %s", name))
		}
		if errs = append(errs, err); err == nil {
			r.Started = append(r.Started, name)
		}
	}
	return errors.Join(errs...)
}
