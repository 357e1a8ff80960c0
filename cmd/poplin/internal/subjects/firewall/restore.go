package firewall

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/table"
	"github.com/poplin-net/poplin/overlay/durable"
)

// Restore loads the saved rules if the table is missing. It is for a host whose daemon may not run.
func Restore(ctx context.Context, stateDir, runDir string, log *slog.Logger) error {
	f := &Firewall{o: contract.Process{StateDir: stateDir, Log: log}}
	defer f.Close()

	if f.isSwitchedOff() { // also if the saved rules are lost, or older than those of a probation
		log.Warn("the firewall is switched off", "file", f.switchPath())

		if err := f.remove(); !errors.Is(err, fs.ErrPermission) || os.Geteuid() != 0 {
			return err
		}
		return nil // a daemon owns the table, and removes it itself
	}

	var err error
	if f.state, err = loadSaved(durable.OpenSpool(stateDir, runDir)); !f.state.Rules.IsOn() || table.IsLoaded() {
		return err
	}

	f.kernel.rules = f.state.Rules
	return errors.Join(err, f.apply(ctx, f.state.Rules))
}

// IsEnforced reports whether the host closes ports now, or will at its next boot.
func IsEnforced(stateDir, runDir string) bool {
	var state saved
	return table.IsEnforcing() || (durable.OpenSpool(stateDir, runDir).Load(durable.Firewall, &state) == nil && state.Rules.Enforces())
}

// Cleanup removes the table.
func Cleanup() error {
	var t table.Table
	_, err := t.Remove()
	return errors.Join(err, t.Close())
}
