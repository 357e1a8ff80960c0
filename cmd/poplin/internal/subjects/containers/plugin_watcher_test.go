package containers

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/schema"
)

// fakeNamespaces has the namespaces that a target has bound, and the processes in removed ones.
type fakeNamespaces struct {
	bound   map[string]uint64
	orphans []linux.Orphan
}

func (f *fakeNamespaces) Namespaces() map[string]uint64 { return f.bound }
func (f *fakeNamespaces) Orphans() []linux.Orphan       { return slices.Clone(f.orphans) }

// TestEndedContainersAreForgotten starts containers with ever new names. The process of one outlives it.
func TestEndedContainersAreForgotten(t *testing.T) {
	attached, err := OpenAttached(durable.OpenSpool(t.TempDir(), ""))
	if err != nil {
		t.Fatal(err)
	}

	source, host := &fixed{}, &fakeNamespaces{}
	engines := &Engines{Set: NewSet("node-1", nil, source), plugins: NewPlugins(attached, nil, t.TempDir(), slog.New(slog.DiscardHandler))}
	watcher := &PluginWatcher{engines: engines, host: host, netns: map[string]bool{}}
	round := func(running ...round.Container) []linux.Orphan {
		source.running = running
		engines.Refresh()
		watcher.Prepare(round.Inputs{}, round.Result{})
		return watcher.orphans()
	}

	round(named(schema.Podman, "slow", 2))
	slow := engines.Last()[0].NetnsName()
	host.bound = map[string]uint64{slow: 7}
	round()

	host.bound = nil
	host.orphans = []linux.Orphan{{Namespace: slow, PID: 10}, {Namespace: "default_document", PID: 11}}
	for i := range 1000 {
		if got := round(named(schema.Podman, fmt.Sprint("job-", i), 3)); len(got) != 1 || got[0].PID != 11 {
			t.Fatalf("orphans: %v, want only that of the Pod document", got)
		}
	}

	host.orphans = nil
	if round(); len(watcher.netns) > 0 {
		t.Errorf("%d names of ended containers are kept", len(watcher.netns))
	}
}
