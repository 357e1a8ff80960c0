package daemon

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/compat"
	"github.com/poplin-net/poplin/cmd/poplin/internal/containers"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

func TestEachAddressOfAContainerHasItsGateway(t *testing.T) {
	want := []netip.Addr{netip.MustParseAddr("10.244.1.1"), netip.MustParseAddr("fd00::1")}
	pod := &reconciler.Group{Objects: []reconciler.Object{
		object.Route{Destination: netip.MustParsePrefix("0.0.0.0/0"), Gateway: want[0]},
		object.Route{Destination: netip.MustParsePrefix("10.244.1.0/24"), Gateway: want[0]},
		object.Route{Destination: netip.MustParsePrefix("::/0"), Gateway: want[1]},
	}}

	if got := networkIn(pod, "resolv.conf").Gateways; !slices.Equal(got, want) {
		t.Errorf("gateways are %v, want %v", got, want)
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
