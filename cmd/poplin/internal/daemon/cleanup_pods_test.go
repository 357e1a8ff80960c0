package daemon

import (
	"log/slog"
	"path/filepath"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/overlay/durable"
)

func TestRunningPodsOmitsEndedContainers(t *testing.T) {
	o := Options{ConfigDir: t.TempDir(), StateDir: t.TempDir(), RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}

	attached, err := containers.OpenAttached(durable.OpenSpool(o.StateDir, o.RunDir))
	if err != nil {
		t.Fatal(err)
	}

	err = attached.Update(func(all map[string]api.Attachment) {
		all["1"] = api.Attachment{ID: "1", Engine: "podman", Name: "web", Netns: o.RunDir}
		all["2"] = api.Attachment{ID: "2", Engine: "podman", Name: "ended", Netns: filepath.Join(o.RunDir, "gone")}
	})
	if err != nil {
		t.Fatal(err)
	}

	if got, err := RunningPods(t.Context(), o); err != nil || !slices.Equal(got, []string{"podman container web"}) {
		t.Errorf("got %q, and the error %v", got, err)
	}
}
