package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clients"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

const initMeshLine = "  overlay: {backend: wireguard, mesh: true}\n"

// parseNodes parses the values of --node. The relay of a mesh may have a name or a port, which AdvertiseName then has as
// it was written. Such a Node lists the address of this host, at which its neighbours find it.
func (f *initFlags) parseNodes(ctx context.Context) (initNodes, error) {
	nodes, err := parseInitNodes(f.nodes)
	if err == nil || !f.mesh || len(f.nodes) != 1 {
		return nodes, err
	}

	name, advertise, _ := strings.Cut(f.nodes[0], "=")
	if err := new(clients.Endpoint).Set(advertise); err != nil {
		return nil, fmt.Errorf("--node %s: must be NAME=HOST or NAME=HOST:PORT: %w", f.nodes[0], err)
	}

	own, err := defaultAddresses(ctx, f.stateDir)
	if err != nil {
		return nil, exit.With(exit.Runtime, fmt.Errorf("cannot find the address of this host: %w", cmp.Or(errors.Unwrap(err), err)))
	}
	return initNodes{{Meta: schema.Meta{Name: schema.Name{Name: name}}, Addresses: own[:1], AdvertiseName: advertise}}, nil
}

// writeMeshSteps prints the commands that start a mesh on its relay, and how other hosts join.
func writeMeshSteps(out io.Writer, relay netip.Addr, advertise string) {
	display.Printf(out, "The gossip key is in %s. Keep it secret, and out of git.\n", cmdutil.DefaultKeyFile)
	if advertise != "" {
		target := netip.AddrPortFrom(relay, schema.BackendWireGuard.DefaultPort())
		display.Printf(out, "\nLet the router forward UDP from %s to %s.\n", advertise, target)
	}

	display.Printf(out, "\nOpen UDP port %d of this host. Then run these commands here:\n\n", schema.BackendWireGuard.DefaultPort())
	display.Printf(out, "  systemctl enable --now poplin poplin-hello\n")
	display.Printf(out, "  %s\n", text.Command("curl -sS --retry 5 --retry-all-errors %s",
		"http://"+netip.AddrPortFrom(relay, 30000).String()))

	display.Printf(out, "\nTo add hosts, commit a copy of %s, and run `poplin sync setup` here.\n", cmdutil.DefaultConfig)
	display.Printf(out, "On each new host, run it with --gossip-key, and commit the output of `poplin enroll`.\n")
}
