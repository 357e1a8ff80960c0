package agent

import (
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/schema"
)

func TestMovingProjectStaysUntilItIsReleased(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		selected := h.feed
		moving := deploy.Feed{Documents: "accepted", Moving: map[schema.Name]string{shop: "beta"}}

		h.locked(func() { h.feed = moving })
		if got := h.want(time.Minute, deploy.Moving).WaitsFor; got != "beta" {
			t.Errorf("waits for %q", got)
		}

		h.stop()
		h.start()
		h.want(time.Minute, deploy.Moving)

		before := h.looks.Load()
		h.locked(func() { h.feed = deploy.Feed{} })
		if h.want(time.Minute, deploy.Moving); h.looks.Load() == before {
			t.Error("the project is not watched while the daemon starts")
		}

		h.locked(func() {
			h.feed = deploy.Feed{Documents: "a revert that sync has replaced", Projects: selected.Projects}
		})
		h.want(time.Minute, deploy.Moving)
		h.locked(func() { h.feed = selected })
		if got := h.want(time.Minute, deploy.OK).WaitsFor; got != "" {
			t.Errorf("waits for %q after the revert", got)
		}

		h.locked(func() { h.feed = moving })
		h.want(time.Minute, deploy.Moving)
		h.locked(func() { h.feed.Moving = nil })
		h.want(time.Minute, "", "remove v1")
		if got := h.Report().Removed; !slices.Equal(got, []string{"shop"}) {
			t.Errorf("the host has the data of %v", got)
		}
	})
}
