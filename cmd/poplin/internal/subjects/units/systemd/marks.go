package systemd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"

	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// A mark is a transient service that does nothing. It is part of its unit, so `systemctl stop` also ends the wait of a unit that does
// not run. systemd passes no stop on through an inactive unit. So the mark is also part of each unit whose stop would reach its own,
// such as Debian's postgresql.service for postgresql@17-main.service. No template could name those.

// The names of systemd's errors.
const (
	noSuchUnit = "org.freedesktop.systemd1.NoSuchUnit"
	unitExists = "org.freedesktop.systemd1.UnitExists"
)

func isError(err error, name string) bool {
	reply, isReply := errors.AsType[godbus.Error](err)
	return isReply && reply.Name == name
}

func markOf(unit string) string {
	return resumePrefix + strings.TrimSuffix(unit, ".service") + ".service"
}

// MarkWaiting notes that some units are to start when their pod is there.
func (m Manager) MarkWaiting(ctx context.Context, names []string) (err error) {
	for _, name := range names {
		if markErr := m.mark(ctx, name); markErr != nil {
			err = errors.Join(err, fmt.Errorf("note that %s waits: %w", name, markErr))
		}
	}
	return err
}

func (m Manager) mark(ctx context.Context, name string) error {
	stoppers, err := m.walk(ctx, []string{name}, Unit.stoppers)
	if err != nil {
		return err
	}

	property := func(name string, value any) dbus.Property {
		return dbus.Property{Name: name, Value: godbus.MakeVariant(value)}
	}
	properties := []dbus.Property{
		dbus.PropDescription("Start of " + name + " when its pod is there"),
		dbus.PropType("oneshot"), dbus.PropRemainAfterExit(true), dbus.PropExecStart([]string{"/bin/true"}, true),
		property("PartOf", lists.Map(stoppers, func(u Unit) string { return u.Name })),
		property("DefaultDependencies", false), property("CollectMode", "inactive-or-failed"),
	}

	// A former mark exists until its stop has ended. That may happen between the two calls.
	for {
		if _, err := m.StartTransientUnitContext(ctx, markOf(name), "replace", properties, nil); !isError(err, unitExists) {
			return err
		}
		if _, err := m.StartUnitContext(ctx, markOf(name), "replace", nil); !isError(err, noSuchUnit) {
			return err
		}
		if !wake.Wait(ctx, time.After(jobPoll)) {
			return ctx.Err()
		}
	}
}

// Resume starts some units and removes their marks. It does not wait for them.
func (m Manager) Resume(ctx context.Context, names []string) (err error) {
	for _, name := range names {
		if startErr := m.start(ctx, name, "replace"); startErr != nil {
			err = errors.Join(err, startErr)
			continue
		}
		err = errors.Join(err, m.Stop(ctx, []string{markOf(name)}))
	}
	return err
}
