package firewall

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/overlay/durable"
)

// `poplin status ports` calls Sync too, and may be the first to see the revision that switches the firewall on.
func TestAnySyncBeginsThePolls(t *testing.T) {
	log, dir := slog.New(slog.DiscardHandler), t.TempDir()
	f := New(contract.Process{StateDir: dir, Spool: durable.OpenSpool(dir, t.TempDir()), Documents: revision.NewFollower(log, dir, nil), Log: log})

	if err := f.Sync(t.Context()); err != nil || len(f.wake) > 0 {
		t.Fatalf("without work: %d signals, error %v", len(f.wake), err)
	}

	f.err = errors.ErrUnsupported
	if _ = f.Sync(t.Context()); len(f.wake) == 0 {
		t.Error("nothing repeats a failed update")
	}
}
