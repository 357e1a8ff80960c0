package cli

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
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/nodekeys"
	"github.com/poplin-net/poplin/schema"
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
		return withCode(exitRuntime, err)
	}

	for _, warning := range enrollment.Warnings {
		printf(c.ErrOrStderr(), "Warning: %s\n", warning)
	}
	_, err = io.WriteString(c.OutOrStdout(), enrollment.YAML(host.Config))
	return withCode(exitRuntime, err)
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
			printf(c.ErrOrStderr(), "Warning: the key is that of this host, whose daemon runs as %s\n", status.Node)
		}
		if !c.Flags().Changed("config") {
			f.config = status.Source.Path
		}
		if f.underlay == "" && len(status.Underlay.Addresses) > 0 {
			host.Addresses = func() ([]netip.Addr, error) { return status.Underlay.Addresses, nil }
		}
	}

	host.Config, err = nodekeys.ReadDocuments(f.config, f.stateDir)
	return host, daemonError(err)
}

// defaultAddresses returns the addresses of the interface with the default route.
func defaultAddresses(ctx context.Context, stateDir string) ([]netip.Addr, error) {
	return nodekeys.UnderlayAddresses(ctx, stateDir, "")
}

// enrollRelay creates the key of this host, and returns its Node and Subnet as the relay of a new mesh.
// plain has the documents of the same cluster without a mesh. advertise may be "".
func enrollRelay(plain *schema.Config, stateDir, advertise string) (schema.File, error) {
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
	enrollment.Node.AdvertiseName = advertise
	enrollment.Node.Relay = true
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

// checkRekey returns an error if a new key would cut nodes off from the source of the documents.
func checkRekey(s api.Status) error {
	if s.Sync == nil {
		return nil
	}

	config, _ := nodekeys.ReadDocuments(s.Source.Path, defaultStateDir) // status has the errors
	if config == nil {
		return errors.New("nothing was changed, because the documents cannot be read; see `poplin status`, or use --force")
	}

	if err := nodekeys.CheckRekey(config, s.Source.Path); err != nil {
		return fmt.Errorf("nothing was changed, because %w; first point `poplin sync setup` on all nodes to a copy of the repository "+
			"outside of the cluster, or use --force if all reach it without the overlay", err)
	}
	return nil
}
