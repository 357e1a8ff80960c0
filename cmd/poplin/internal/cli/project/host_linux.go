package project

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/schema/lists"
)

// ServeOrder becomes poplin-deploy, if the order is meant for this host. A rule of sudo therefore needs to name only poplin.
func ServeOrder(c *cobra.Command, runDir, argument string) error {
	order, err := deploy.DecodeOrder(argument)
	if err != nil {
		return exit.With(exit.Runtime, err)
	}

	status, _ := api.NewClient(runDir).BriefStatus(c.Context()) // the logs of a host matter most while its daemon is down
	node := cmp.Or(status.Node, provision.ConfiguredNode(), cmdutil.DefaultNode())
	if cluster := cmp.Or(status.Cluster, order.Cluster); node != order.Node || cluster != order.Cluster {
		return exit.With(exit.Runtime, fmt.Errorf("ssh has led to the node %s of the cluster %s, and not to %s of %s; correct ~/.ssh/config",
			node, cluster, order.Node, order.Cluster))
	}
	if os.Geteuid() != 0 {
		return exit.With(exit.Runtime, errors.New("only root can work with projects"))
	}

	program, err := exec.LookPath(deploy.Program)
	if err == nil {
		err = remote.BeginStream(c.OutOrStdout())
	}
	if err == nil {
		err = syscall.Exec(program, []string{deploy.Program, "--run-dir=" + runDir, deploy.OrderCommand, argument}, os.Environ())
	}
	return exit.With(exit.Runtime, err)
}

// ServeConnection leads the user's ssh to a port of another node, and to no other host.
func ServeConnection(c *cobra.Command, runDir, node, port string) error {
	status, err := api.NewClient(runDir).BriefStatus(c.Context())
	if err != nil {
		return exit.FromDaemon(err)
	}

	addresses := addressesOf(lists.First(status.Peers, func(p api.Peer) bool { return p.Name == node }))
	if len(addresses) == 0 {
		return exit.With(exit.Runtime, fmt.Errorf("%s knows no address of %s", status.Node, node))
	}

	addresses = lists.Map(addresses, func(address string) string { return net.JoinHostPort(address, port) })
	if err := remote.ServeConnection(c.Context(), c.InOrStdin(), c.OutOrStdout(), addresses); err != nil {
		return exit.With(exit.Runtime, fmt.Errorf("%s cannot connect to %s: %w", status.Node, node, err))
	}
	return nil
}
