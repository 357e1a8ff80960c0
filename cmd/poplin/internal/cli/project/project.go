// Package project is `poplin project`: daily work with the projects of a cluster, from a laptop or from any node.
//
// A command asks one daemon where a project runs. Then it logs in to those hosts, and gives each a deploy.Order for poplin-deploy.
// So it needs no port, and neither logs nor commands travel by gossip.
//
//	cluster.go  which hosts a command concerns, and how it reaches them
//	logs.go, exec.go, turns.go, data.go, move.go  the commands
//	host_linux.go  the side of the hosts
package project

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/schema/lists"
)

const help = `Work with the compose projects that Project documents deploy.

The commands find the hosts of a project themselves, and log in there with your
ssh, as root or with --sudo. Hosts without settings in ~/.ssh/config are reached
through the node of --host or POPLIN_HOST, also behind NAT.

PROJECT is NAME or NAMESPACE/NAME. Only --host, --sudo and --run-dir have
environment variables.`

// completionTimeout limits how long the shell waits for names. It includes a login.
const completionTimeout = 5 * time.Second

// NewCommand returns `poplin project`.
func NewCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "project",
		Short: "Read logs, open a shell, restart a project, or copy its data",
		Long:  help,
		Example: `  poplin project logs shop --follow
  poplin project exec shop db -- psql -U postgres
  poplin project move shop --to beta`,
		Args:              cobra.NoArgs,
		PersistentPreRunE: func(c *cobra.Command, _ []string) error { return readEnvironment(c) },
	}

	c.AddCommand(
		newLogsCommand(), newExecCommand(), newRestartCommand(), newApplyCommand(), newAdoptCommand(), newStopCommand(),
		newStartCommand(), newExportCommand(), newImportCommand(), newMoveCommand(), newPurgeCommand(),
	)
	return c
}

// readEnvironment sets only the flags that lead to the cluster. POPLIN_NODE names this node, and POPLIN_FORCE must not lose data.
func readEnvironment(c *cobra.Command) error {
	chosen := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, name := range []string{cmdutil.SudoFlag, "run-dir"} {
		if f := c.Flag(name); f != nil {
			chosen.AddFlag(f)
		}
	}
	return cmdutil.FlagsFromEnvironment(chosen)
}

// onProject gives a command the common flags, and runs it with the project of its first argument. nodeUsage describes --node.
func onProject(c *cobra.Command, nodeUsage string, run func(ctx context.Context, t *target, args []string) error) *cobra.Command {
	cmdutil.AddRemoteFlags(c, cmdutil.AskHostUsage)
	c.Flags().String("run-dir", cmdutil.DefaultRunDir, cmdutil.RunDirUsage)
	c.Flags().String("node", "", nodeUsage)

	c.ValidArgsFunction = completeArguments
	_ = c.RegisterFlagCompletionFunc("node", completeNodes) // the flag exists

	c.RunE = func(c *cobra.Command, args []string) error {
		cl, err := openCluster(c.Context(), c)
		if err != nil {
			return err
		}

		t, err := cl.target(c, args[0])
		if err != nil {
			return exit.With(exit.Usage, err)
		}

		err = run(c.Context(), t, args[1:])
		if errors.Is(err, context.Canceled) {
			return exit.With(exit.Runtime, errors.New(interruption(c)))
		}
		return err
	}
	return c
}

func interruption(c *cobra.Command) string {
	switch deploy.Verb(c.Name()) {
	case deploy.Logs, deploy.Export:
		return "interrupted"
	case deploy.Exec:
		return "interrupted; the command in the container gets SIGHUP"
	}
	return "interrupted; `poplin status projects` shows how far it has got"
}

// complete returns the names that begin with what was typed. Without a daemon, or if ssh would ask a question, there are none.
func complete(c *cobra.Command, typed string, list func(*cluster) []string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
	defer cancel()

	var names []string
	if readEnvironment(c) == nil {
		if cl, err := openCluster(ctx, c, "-o", "BatchMode=yes"); err == nil {
			names = lists.Filter(list(cl), func(name string) bool { return strings.HasPrefix(name, typed) })
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), cobra.ShellCompDirectiveNoFileComp
}

func completeNodes(c *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	return complete(c, typed, (*cluster).nodes)
}

func completeArguments(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 1 || (len(args) == 1 && !strings.Contains(c.Use, "SERVICE")) {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}

	return complete(c, typed, func(cl *cluster) (names []string) {
		if len(args) == 0 {
			return lists.Map(cl.projects, func(p api.Project) string { return deploy.ShortName(p.Name) })
		}

		p, _ := cl.find(args[0]) // then it has no hosts
		for _, h := range p.Hosts {
			names = slices.AppendSeq(names, maps.Keys(h.Images))
		}
		return names
	})
}
