package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/nodekeys"
)

type enrollFlags struct {
	config, node, underlay string
	stateDir, runDir       string
	subnets                []string
}

func newEnrollCommand() *cobra.Command {
	var f enrollFlags
	c := &cobra.Command{
		Use:   "enroll",
		Short: "Print the Node and Subnet documents of this host",
		Long: `Print the documents that this host needs with spec.gossip.nodeKeys: its Node
with its public key, and a pinned Subnet. Run the command as root, before or
after the first start of the daemon, and commit its output.

It creates the host's key if there is none. The Subnet is the one that the host
has claimed, so that its pods keep their addresses, or else a free one.

If the documents have the Node or a pinned Subnet already, the output keeps
their settings, and comments say which documents to replace.`,
		Example: "  ssh root@nas poplin enroll >network/nas.yaml",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return f.run(c) },
	}

	flags := c.Flags()
	flags.StringVar(&f.config, "config", defaultConfig, "directory of the documents, or a symlink to it")
	flags.StringVar(&f.node, "node", defaultNode(), "name of this node; a running daemon's name replaces the default")
	flags.StringVar(&f.underlay, "underlay", "",
		"address of a new Node: ADDRESS, INTERFACE, or can-reach:ADDRESS (default: that of the daemon, or of the default route)")
	flags.StringSliceVar(&f.subnets, "subnet", nil, "subnet to pin, one for each family (default: the claimed one, or a free one)")
	flags.StringVar(&f.stateDir, "state-dir", defaultStateDir, "directory for persistent state")
	flags.StringVar(&f.runDir, "run-dir", defaultRunDir, runDirUsage)
	return c
}

func (f *enrollFlags) run(c *cobra.Command) error {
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

// host describes this host. The flags of a running daemon count where the command has none.
func (f *enrollFlags) host(c *cobra.Command) (nodekeys.Host, error) {
	host := nodekeys.Host{Node: f.node, StateDir: f.stateDir, IsChosen: f.underlay != ""}
	host.Addresses = func() ([]netip.Addr, error) { return nodekeys.UnderlayAddresses(c.Context(), f.stateDir, f.underlay) }

	for _, text := range f.subnets {
		subnet, err := netip.ParsePrefix(text)
		if err != nil || subnet != subnet.Masked() {
			return host, fmt.Errorf("--subnet: %q is not a subnet such as 10.244.7.0/24", text)
		}
		host.Subnets = append(host.Subnets, subnet)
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

	var err error
	host.Config, err = nodekeys.ReadDocuments(f.config, f.stateDir)
	return host, daemonError(err)
}
