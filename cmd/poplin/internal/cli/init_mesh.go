package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/nodekeys"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

const initMeshLine = "  overlay: {backend: wireguard, mesh: true}\n"

// enrollRelay creates the key of this host, and returns its Node and Subnet as the relay of a new mesh.
// plain has the documents of the same cluster without a mesh.
func enrollRelay(plain *schema.Config, stateDir string) (schema.File, error) {
	name := plain.Nodes[0].Meta.Name.Name

	enrollment, err := nodekeys.Enroll(nodekeys.Host{Node: name, StateDir: stateDir, Config: plain})
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w; run the command as root", err)
	}
	if err != nil {
		return schema.File{}, withCode(exitRuntime, err)
	}

	if !isOnHost(enrollment.Node.Addresses[0]) {
		enrollment.Node.Addresses = nil // a cloud translates it, so it stays only as advertise
	}
	enrollment.Node.Relay = true
	enrollment.Node.Place = schema.Place{} // it replaces no document
	return schema.File{Path: "nodes/" + name + ".yaml", Content: []byte(enrollment.YAML(plain))}, nil
}

func isOnHost(a netip.Addr) bool {
	all, _ := net.InterfaceAddrs() // advertise works in any case
	return slices.ContainsFunc(all, func(own net.Addr) bool {
		network, ok := own.(*net.IPNet)
		return ok && network.IP.Equal(a.AsSlice())
	})
}

// writeMeshSteps prints the commands that start a mesh on its relay, and how other hosts join.
func writeMeshSteps(out io.Writer, relay netip.Addr) {
	printf(out, "The gossip key is in %s. Keep it secret, and out of git.\n", defaultKeyFile)
	printf(out, "\nOpen UDP port %d of this host. Then run these commands here:\n\n", schema.BackendWireGuard.DefaultPort())
	printf(out, "  systemctl enable --now poplin poplin-hello\n")
	printf(out, "  %s\n", text.Command("curl -sS --retry 5 --retry-all-errors %s", "http://"+netip.AddrPortFrom(relay, 30000).String()))

	printf(out, "\nTo add hosts, commit a copy of %s, and run `poplin sync setup` here.\n", defaultConfig)
	printf(out, "On each new host, run it with --gossip-key, and commit the output of `poplin enroll`.\n")
}
