package daemon

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/poplin/internal/compat"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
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
		durable.Migrate(dir), d.rollouts.Restore(),
		durable.Load(dir, durable.DNSAddresses, &dns), durable.Load(dir, durable.DroppedClaims, &dropped),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}

	for name, loaded := range map[durable.Name]any{
		durable.History: d.documents.History(), durable.PodHistory: d.saved.addressHistory,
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

// TestDamagedAddresses checks that unreadable addresses are an error. Treating
// them as missing would renumber every pod.
func TestDamagedAddresses(t *testing.T) {
	o := Options{StateDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	text := `{"version": 1, "data": {"default/web": ["10.244.1"]}}`
	if err := os.WriteFile(durable.Addresses.In(o.StateDir), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var damaged *durable.DamagedError
	if _, err := New(o); !errors.As(err, &damaged) {
		t.Errorf("New: %v", err)
	}
}

// TestCompatibleStateVersion3 opens the files of a node on which podman has published ports.
func TestCompatibleStateVersion3(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Dir(compat.Fixtures(t, string(durable.ContainerOptions))[0]))); err != nil {
		t.Fatal(err)
	}
	if err := durable.Migrate(dir); err != nil {
		t.Fatal(err)
	}

	saved, err := loadState(Options{Node: "alpha", StateDir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}

	var got []schema.HostPort
	for _, c := range saved.attached.List() {
		got = append(got, containers.FromPlugin(c).HostPorts...)
	}
	want := []schema.HostPort{
		{Port: 8090, ContainerPort: 80, Protocol: schema.TCP},
		{Address: netip.MustParseAddr("192.0.2.1"), Port: 8080, ContainerPort: 80, Protocol: schema.TCP},
		{Port: 8000, ContainerPort: 80, Protocol: schema.TCP},
		{Port: 8001, ContainerPort: 81, Protocol: schema.TCP},
		{Port: 5300, ContainerPort: 53, Protocol: schema.UDP},
	}
	if !slices.Equal(got, want) {
		t.Errorf("ports are %v, want %v", got, want)
	}
}
