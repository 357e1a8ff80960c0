// Package explain implements `poplin explain`.
package explain

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

// NewCommand returns the parent of the explain commands.
func NewCommand(program cmdutil.Options) *cobra.Command {
	c := &cobra.Command{
		Use:     "explain",
		Short:   "Explain a service, the path of a packet, or a problem",
		Example: "  poplin explain service default/web",
		Args:    cobra.NoArgs,
	}
	c.AddCommand(
		cmdutil.Forwarded(newExplainServiceCommand(), program),
		cmdutil.Forwarded(newExplainPacketCommand(), program),
		newProblemCommand(),
	)
	return c
}

func newExplainServiceCommand() *cobra.Command {
	var output, runDir string
	c := &cobra.Command{
		Use:   "service [NAMESPACE/]NAME",
		Short: "Show the frontends and endpoints of a service",
		Long: `Show how this node implements a service: the addresses and ports on which it
answers, its endpoints with their share of new connections, and its nftables
objects. For an endpoint that is not used, the last column gives the reason.

Other nodes announce only whether their pods are ready. To see why a pod is not
ready, run the command on its node.`,
		Example: "  poplin explain service default/web\n  poplin explain service web -o json | jq '.ports[].endpoints'",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			namespace, name, found := strings.Cut(args[0], "/")
			if !found {
				namespace, name = "default", args[0]
			}
			log := waiting.Start(c.ErrOrStderr(), waiting.ForDaemon)
			e, err := api.NewClient(runDir).ExplainService(c.Context(), namespace, name)
			log.Stop()
			if err == nil && output == "json" {
				err = display.WriteJSON(c.OutOrStdout(), e)
			} else if err == nil {
				err = WriteServiceExplanation(c.OutOrStdout(), e)
			}
			return exit.FromDaemon(err)
		},
	}
	c.ValidArgsFunction = cmdutil.CompleteNames("service")
	cmdutil.OutputFlag(c, &output)
	c.Flags().StringVar(&runDir, "run-dir", cmdutil.DefaultRunDir, cmdutil.RunDirUsage)
	return c
}
