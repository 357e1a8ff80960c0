package agent

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
)

func (h *host) Yield(context.Context) error {
	h.locked(func() { h.steps = append(h.steps, "yield") })
	return nil
}

func (h *host) giveBack(_ context.Context, name string) error {
	h.locked(func() { h.steps = append(h.steps, "give back") })
	return h.o.Holds.Save(hold.Record{Hold: deploy.Hold{ComposeName: name}})
}

// command saves a hold as a command does, and returns its lock.
func (h *host) command(reason deploy.Reason, isBorrowed bool) io.Closer {
	lock, err := h.o.Holds.Lock("shop")
	for errors.Is(err, hold.ErrTaken) {
		lock, err = h.o.Holds.Lock("shop")
	}

	record := hold.Record{Hold: deploy.Hold{Name: shop, ComposeName: "shop", Reason: reason}, IsBorrowed: isBorrowed}
	if err := errors.Join(err, h.o.Holds.Save(record)); err != nil {
		h.t.Fatal(err)
	}
	return lock
}

func TestMovedCopyStaysStopped(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		h.command(deploy.MovedAway, false).Close()
		h.want(time.Minute, deploy.Stopped, "stop v1")

		h.commit("v2")
		h.want(time.Minute, deploy.Stopped)

		selected := h.feed.Projects
		h.locked(func() { h.feed.Projects = nil })
		h.want(time.Minute, "")
		if holds := h.Report().Holds; len(holds) != 1 || holds[0].Reason != deploy.MovedAway || holds[0].IsBusy {
			t.Errorf("the report has %+v", holds)
		}

		h.stop()
		h.locked(func() { h.feed.Projects = selected })
		h.start()
		h.want(time.Hour, deploy.Stopped)

		h.command("", false).Close()
		h.want(time.Minute, deploy.OK, "prepare v2", "deploy v2")
	})
}

func TestDamagedHoldStops(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		if err := os.WriteFile(filepath.Join(string(h.o.Holds), "shop.json"), []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
		h.want(time.Minute, deploy.Stopped, "stop v1")
	})
}

func TestPauseDelaysCommitsAndEndsWithItsCommand(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		lock := h.command("", true)
		h.want(5*time.Second, deploy.Paused, "yield")

		looks := h.looks.Load()
		h.commit("v2")
		h.want(time.Hour, deploy.Paused)
		if h.looks.Load() != looks {
			t.Error("the paused containers were watched")
		}

		lock.Close()
		h.want(time.Minute, deploy.OK, "give back", "prepare v2", "deploy v2")
	})
}

func TestCommandWaitsForTheTurn(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		h.commit("v2")
		h.want(14*time.Second, deploy.Deploying, "prepare v2", "deploy v2")

		defer h.command("", true).Close()
		h.want(3*time.Second, deploy.Deploying)
		if _, err := h.o.Holds.Claim("shop"); !errors.Is(err, hold.ErrTaken) {
			t.Errorf("a command gets the project during a turn: %v", err)
		}
		h.want(time.Minute, deploy.Paused, "yield")
	})
}

func TestImportCountsAsUsedBeforeItsTurn(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		h.command(deploy.Imported, false).Close()
		h.commit("typo")
		h.want(15*time.Second, deploy.Refused, "prepare typo")
		if len(h.Report().Holds) != 1 {
			t.Error("a refused project has used its import")
		}

		h.locked(func() { h.blocked = true })
		h.commit("v2")
		h.want(time.Minute, deploy.Waiting, "prepare v2")
		if holds := h.Report().Holds; len(holds) != 0 {
			t.Errorf("the report has %+v", holds)
		}
	})
}
