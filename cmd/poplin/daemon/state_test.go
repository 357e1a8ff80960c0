package daemon

import (
	"encoding/json"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/poplin/internal/compat"
	"github.com/poplin-net/poplin/overlay/durable"
)

// TestCompatibleStateVersion2 opens the files that a node wrote after a rollback.
func TestCompatibleStateVersion2(t *testing.T) {
	fixtures := filepath.Dir(compat.Fixtures(t, string(durable.Rollout))[0])
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(fixtures)); err != nil {
		t.Fatal(err)
	}

	d, err := New(Options{Node: "node-3", StateDir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	d.documents.Restore()

	var dns dnsHistory // the daemon forgets that of another boot
	var dropped []netip.Prefix
	for _, err := range []error{
		durable.Migrate(dir), d.rollouts.restore(),
		durable.Load(dir, durable.DNSAddresses, &dns), durable.Load(dir, durable.DroppedClaims, &dropped),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}

	for name, loaded := range map[durable.Name]any{
		durable.Rollout: d.rollouts.current, durable.History: d.documents.History(), durable.PodHistory: d.saved.addressHistory,
		durable.DNSAddresses: dns, durable.DroppedClaims: dropped,
	} {
		var got, want struct{ Data any }
		saved, readErr := os.ReadFile(name.In(fixtures))
		text, writeErr := json.Marshal(map[string]any{"data": loaded})
		if readErr != nil || writeErr != nil || json.Unmarshal(saved, &want) != nil || json.Unmarshal(text, &got) != nil {
			t.Fatalf("%s: %v, %v", name, readErr, writeErr)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-saved +loaded):\n%s", name, diff)
		}
	}
}
