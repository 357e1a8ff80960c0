package agent

import (
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

var elsewhere = deploy.Error{What: "the data is on alpha"}

// leave removes the shop from the host, and selects it again with a result for its search.
func (h *host) leave(found deploy.Search) {
	selected := h.feed.Projects
	h.locked(func() { h.feed.Projects = nil })
	h.want(time.Minute, "", "remove v1")

	h.locked(func() {
		h.feed.Projects = selected
		h.found = found
	})
}

func TestArrivalWithoutDataIsRefused(t *testing.T) {
	for name, remedy := range map[string]func(*host){
		"an import":      func(h *host) { h.command(deploy.Imported, false).Close() },
		"an empty start": func(h *host) { _ = h.Apply(shop, state.Request{Empty: true}) },
	} {
		simulate(t, func(t *testing.T, h *host) {
			h.leave(deploy.Search{Refusal: elsewhere})
			if got := h.want(time.Hour, deploy.Refused); got.Error != elsewhere {
				t.Errorf("%s: got %+v", name, got)
			}

			remedy(h)
			h.want(10*time.Minute, deploy.OK, "prepare v1", "deploy v1")
		})
	}
}

func TestDoubtRefusesOnlyEmptyMounts(t *testing.T) {
	simulate(t, func(_ *testing.T, h *host) {
		h.leave(deploy.Search{Doubt: elsewhere})
		h.want(15*time.Second, deploy.Refused, "prepare v1")

		h.commit("full")
		h.want(15*time.Second, deploy.Deploying, "prepare full", "deploy full")
	})
}

func TestRunningProjectNeedsNoSearch(t *testing.T) {
	simulate(t, func(_ *testing.T, h *host) {
		h.locked(func() { h.found = deploy.Search{Refusal: elsewhere} })
		h.commit("v2")
		h.want(time.Minute, deploy.OK, "prepare v2", "deploy v2")
	})
}
