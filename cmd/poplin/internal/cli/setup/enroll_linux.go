package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfacts"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/nodekeys"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// runHere prints the documents of this host.
func (f *enrollFlags) runHere(c *cobra.Command) error {
	host, err := f.host(c)
	if err != nil {
		return err
	}

	enrollment, err := nodekeys.Enroll(host)
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w; run the command as root", err)
	}
	if err != nil {
		return exit.With(exit.Runtime, err)
	}

	// Without Nodes, this host is a member already, and the owner has chosen its ports.
	switch stderr := c.ErrOrStderr(); {
	case host.Config == nil:
		enrollment.Warnings = append(enrollment.Warnings, "this host has no documents, so the Node has no entries for the firewall; "+
			"if the Cluster enforces it, add those for the ports that the host serves")
	case len(host.Config.Nodes) > 0 && host.Config.Node(host.Node) == nil:
		enrollment.Firewall = joinFirewall(c.Context(), stderr, host.Config, host.Node, readHostFacts(stderr, true))
	}

	for _, warning := range enrollment.Warnings {
		display.Printf(c.ErrOrStderr(), "Warning: %s\n", warning)
	}

	documents := enrollment.YAML(host.Config)
	if tree, err := source.Read(f.config); err == nil { // a Node that replaces another one gives no Config, and adds no error
		joined, _ := parser.New().Parse(append(tree.Files, schema.File{Path: "(new node)", Content: []byte(documents)}))
		warnOfErrors(c.ErrOrStderr(), joined)
	}

	_, err = io.WriteString(c.OutOrStdout(), documents)
	return exit.With(exit.Runtime, err)
}

// hostOfFlags describes this host, without documents.
func (f *enrollFlags) hostOfFlags(ctx context.Context) (nodekeys.Host, error) {
	host := nodekeys.Host{Node: f.node, StateDir: f.stateDir, IsChosen: f.underlay != ""}
	host.Addresses = func() ([]netip.Addr, error) { return nodekeys.UnderlayAddresses(ctx, f.stateDir, f.underlay) }

	for _, text := range f.subnets {
		subnet, err := netip.ParsePrefix(text)
		if err != nil || subnet != subnet.Masked() {
			return host, fmt.Errorf("--subnet: %q is not a subnet such as 10.244.7.0/24", text)
		}
		host.Subnets = append(host.Subnets, subnet)
	}
	return host, nil
}

// host describes this host. The flags of a running daemon count where the command has none.
func (f *enrollFlags) host(c *cobra.Command) (nodekeys.Host, error) {
	host, err := f.hostOfFlags(c.Context())
	if err != nil {
		return host, err
	}

	if status, err := api.NewClient(f.runDir).Status(c.Context()); err == nil {
		if !c.Flags().Changed("node") {
			host.Node = status.Node
		} else if host.Node != status.Node {
			display.Printf(c.ErrOrStderr(), "Warning: the key is that of this host, whose daemon runs as %s\n", status.Node)
		}
		if !c.Flags().Changed("config") {
			f.config = status.Source.Path
		}
		if f.underlay == "" && len(status.Underlay.Addresses) > 0 {
			host.Addresses = func() ([]netip.Addr, error) { return status.Underlay.Addresses, nil }
		}
	}

	host.Config, err = nodekeys.ReadDocuments(f.config, f.stateDir)
	return host, exit.FromDaemon(err)
}

// defaultAddresses returns the addresses of the interface with the default route.
func defaultAddresses(ctx context.Context, stateDir string) ([]netip.Addr, error) {
	return nodekeys.UnderlayAddresses(ctx, stateDir, "")
}

// enrollRelay creates the key of this host, and returns its Node and Subnet as the relay of a new mesh.
// plain has the documents of the same cluster without a mesh. advertise and firewall may be "".
func enrollRelay(plain *schema.Config, stateDir, advertise, firewall string) (schema.File, error) {
	name := plain.Nodes[0].Meta.Name.Name

	enrollment, err := nodekeys.Enroll(nodekeys.Host{Node: name, StateDir: stateDir, Config: plain})
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w; run the command as root", err)
	}
	if err != nil {
		return schema.File{}, exit.With(exit.Runtime, err)
	}

	if !isOnHost(enrollment.Node.Addresses[0]) {
		enrollment.Node.Addresses = nil // a cloud translates it, so it stays only as advertise
	}
	enrollment.Node.AdvertiseName = advertise
	enrollment.Node.Relay = true
	enrollment.Node.Firewall = schema.Firewall{} // the text has its comments
	enrollment.Firewall = firewall
	enrollment.Node.Place = schema.Place{} // it replaces no document
	return schema.File{Path: nodeFile(name), Content: []byte(enrollment.YAML(plain))}, nil
}

func isOnHost(a netip.Addr) bool {
	all, _ := net.InterfaceAddrs() // advertise works in any case
	return slices.ContainsFunc(all, func(own net.Addr) bool {
		network, ok := own.(*net.IPNet)
		return ok && network.IP.Equal(a.AsSlice())
	})
}

// readHostFacts reads the networks of this host. The kernel matters only if the host is a node.
func readHostFacts(warnings io.Writer, isNode bool) hostfit.Facts {
	read := hostfacts.Read
	if isNode {
		read = new(hostfacts.Reader).Read
	}

	facts, err := read()
	if err != nil {
		display.Printf(warnings, "Warning: cannot read all networks of this host: %v\n", err)
	}
	return facts
}
