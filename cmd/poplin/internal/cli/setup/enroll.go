package setup

import (
	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
)

type enrollFlags struct {
	config, node, underlay string
	stateDir, runDir       string
	subnets                []string

	from      string
	labels    map[string]string
	deploy    bool
	takePorts bool
	program   cmdutil.Options
}

func NewEnrollCommand(program cmdutil.Options) *cobra.Command {
	f := enrollFlags{program: program}
	c := &cobra.Command{
		Use:   "enroll [DIR]",
		Short: "Add a host to a cluster, or print its Node and Subnet",
		Long: `With DIR, add the host of --host to the cluster of those documents. It gets the
keys and settings of the node in --from or POPLIN_HOST: for gossip, sync,
deployments and notifications. Its Node goes into DIR/nodes; commit that.

Without DIR, print the documents that a host needs with spec.gossip.nodeKeys:
its Node with its public key, and a pinned Subnet. Run the command as root,
before or after the first start of the daemon, and commit its output.

A new Node gets an entry of spec.firewall for each port that the host serves
already. If the Cluster enforces, a host that routes, forwards ports, or runs
VRRP or a VPN gets the mode audit.

It creates the host's key if there is none. The Subnet is the one that the host
has claimed, so that its pods keep their addresses, or else a free one.

If the documents have the Node or a pinned Subnet already, the output keeps
their settings, and comments say which documents to replace.`,
		Example: `  poplin enroll --host root@nas --from root@vps network
  ssh root@nas poplin enroll >network/nas.yaml`,
		Args: cobra.MaximumNArgs(1),
		RunE: f.run,
	}

	flags := c.Flags()
	flags.StringVar(&f.config, "config", cmdutil.DefaultConfig, "directory of the documents, or a symlink to it")
	flags.StringVar(&f.node, "node", cmdutil.DefaultNode(), "name of this node; a running daemon's name replaces the default")
	flags.StringVar(&f.underlay, "underlay", "",
		"address of a new Node: ADDRESS, INTERFACE, or can-reach:ADDRESS (default: that of the daemon, or of the default route)")
	flags.StringSliceVar(&f.subnets, "subnet", nil, "subnet to pin, one for each family (default: the claimed one, or a free one)")
	flags.StringVar(&f.stateDir, "state-dir", cmdutil.DefaultStateDir, "directory for persistent state")
	flags.StringVar(&f.runDir, "run-dir", cmdutil.DefaultRunDir, cmdutil.RunDirUsage)

	cmdutil.AddRemoteFlags(c, "enroll `[USER@]HOST` through ssh")
	flags.StringVar(&f.from, "from", "", "with DIR: copy the keys and settings of the node `[USER@]HOST`")
	flags.StringToStringVarP(&f.labels, "label", "l", nil, "with DIR: a label of the Node as `KEY=VALUE`; repeat it for several")
	flags.BoolVar(&f.deploy, "deploy", false, "with DIR: run the Projects of signed commits (default: as the other node)")
	flags.BoolVar(&f.takePorts, "take-ports", false, takePortsUsage)
	return c
}
