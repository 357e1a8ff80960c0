package firewall

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/table"
	"github.com/poplin-net/poplin/overlay/durable"
)

// Restore loads the saved rules if the table is missing. It is for a host whose daemon may not run.
func Restore(ctx context.Context, stateDir, runDir string, log *slog.Logger) error {
	f := &Firewall{o: Options{StateDir: stateDir, Log: log}}
	defer f.Close()

	if err := durable.OpenSpool(stateDir, runDir).Load(durable.Firewall, &f.state); err != nil {
		return err
	}
	f.kernel.rules = f.state.Rules

	switch {
	case !f.state.Rules.IsOn():
		return nil
	case f.isSwitchedOff():
		log.Warn("the firewall stays off", "because of", f.switchPath())
		if err := f.remove(); !errors.Is(err, fs.ErrPermission) || os.Geteuid() != 0 {
			return err
		}
		return nil // a daemon owns the table, and removes it itself
	case table.IsLoaded():
		return nil
	}
	return f.apply(ctx, f.state.Rules)
}

// IsEnforced reports whether the saved rules of a host close ports.
func IsEnforced(stateDir, runDir string) bool {
	var state saved
	return durable.OpenSpool(stateDir, runDir).Load(durable.Firewall, &state) == nil && state.Rules.Enforces()
}

// Cleanup removes the table.
func Cleanup() error {
	var t table.Table
	_, err := t.Remove()
	return errors.Join(err, t.Close())
}
