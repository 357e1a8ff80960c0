package dropin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// move puts some units into the pod with a network namespace, or into none if that is "".
func move(ctx context.Context, m systemd.Manager, names []string, netns string, isServer bool) (Result, error) {
	instances, err := instancesOf(ctx, m, names)
	if err != nil {
		return Result{}, err
	}

	affected, err := m.WithDependents(ctx, instances)
	if err != nil {
		return Result{}, err
	}

	r := Result{Units: names}
	former := map[string][]byte{}
	for _, name := range names {
		former[name], _ = os.ReadFile(Path(name)) // write reports one that cannot be read

		changed, err := write(name, content(name, netns, isServer))
		if err != nil {
			return r, err
		}
		r.Changed = r.Changed || changed
	}

	// A command that was killed may have changed only the files.
	r.Changed = r.Changed || slices.ContainsFunc(affected[:len(instances)], func(u systemd.Unit) bool {
		fits, _ := filepath.Match(specifiers.ReplaceAllString(netns, "*"), u.Netns()) // the pattern is valid
		return !fits || (u.State == "active" && u.RunsElsewhere())
	})
	if !r.Changed {
		r.Waiting = systemd.Names(affected, func(u systemd.Unit) bool { return u.IsWaiting })
	} else if err = r.reload(ctx, m, instances, affected); errors.Is(err, errFailed) {
		return Result{}, undo(ctx, m, former, instances, affected, err)
	}

	unit, _, loadErr := load(ctx, m, names[len(names)-1])
	if unit.Netns() != "" {
		r.Pod = entryOf(unit).Pod.String()
	}
	return r, errors.Join(err, loadErr)
}

// errFailed is in the error for a unit that has run before a move, and does not start after it.
var errFailed = errors.New("has failed to start")

// undo restores the former drop-ins after a move has failed with an error, and restarts the units that have run before.
func undo(ctx context.Context, m systemd.Manager, former map[string][]byte, moved []string, affected []systemd.Unit, failure error) error {
	var err error
	for name, content := range former {
		_, writeErr := write(name, content)
		err = errors.Join(err, writeErr)
	}

	if err == nil {
		err = new(Result).reload(ctx, m, moved, affected)
	}
	if err != nil {
		return fmt.Errorf("%w\nthe way back has failed too: %w", failure, err)
	}
	return fmt.Errorf("%w\nnothing was changed, because the step was undone", failure)
}

// reload makes some units use their new drop-ins. They stop with their former settings, so their pod is drained.
func (r *Result) reload(ctx context.Context, m systemd.Manager, moved []string, affected []systemd.Unit) error {
	stop := func() error { return cmp.Or(m.Stop(ctx, moved), m.Await(ctx, moved)) }
	if err := stop(); err != nil {
		return err
	}
	if err := m.ReloadContext(ctx); err != nil {
		return err
	}

	// A timer or a Unix socket may have started a unit before the reload.
	meanwhile, err := m.WithDependents(ctx, moved)
	if err == nil {
		err = stop()
	}
	if err != nil {
		return err
	}

	return r.restart(ctx, m, moved, lists.AppendNew(nil, systemd.Names(slices.Concat(affected, meanwhile), systemd.Unit.IsWanted)...))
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
	// Without its mark, systemd forgets a stopped unit, and so that it depends on a moved one.
	if err := m.MarkWaiting(ctx, wanted); err != nil {
		return err
	}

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
	if err := cmp.Or(m.Resume(ctx, starting), m.Await(ctx, starting)); err != nil {
		return err
	}

	var errs []error
	for _, name := range starting {
		unit, err := m.Unit(ctx, name)
		switch {
		case err != nil:
			errs = append(errs, err)
		case unit.State == "failed", strings.HasPrefix(unit.Text("SubState"), "auto-restart"):
			errs = append(errs, fmt.Errorf("%s %w; see `%s`", name, errFailed, text.Command("journalctl -u %s", name)))
		case unit.IsUp():
			r.Started = append(r.Started, name)
		}
	}
	return errors.Join(errs...)
}
