package cli

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/explain"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/lab"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/page"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/project"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/push"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/secrets"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/setup"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/status"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/unit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/validate"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/wait"
)

func newRootCommand(program cmdutil.Options) *cobra.Command {
	root := &cobra.Command{
		Use:   "poplin",
		Short: "Kubernetes node networking for plain Linux hosts",
		Long: `Poplin gives plain Linux hosts the network of Kubernetes nodes: pods, an overlay
network, Services and DNS. The configuration is a directory of files, and each
version of it is called a revision.

Flags can also be set by environment variables: --state-dir is POPLIN_STATE_DIR.
A flag on the command line takes precedence. The filters of status pods and most
flags of project have no variables.

With --host [USER@]HOST or POPLIN_HOST, commands reach a node through your ssh.
A command that waits for over two seconds prints the reason to standard error.

Exit codes:
  0  success
  1  see the help of plan, allocate, push and status
  2  invalid command line
  3  the documents are invalid, or a revision is rejected or refused
  4  runtime error, such as a timeout or no answer from the daemon
  7  a revision is held back, blocked or rolled back
exec, lab exec and project exec return the exit code of their command.`,
		SilenceErrors:     true,
		SilenceUsage:      true,
		PersistentPreRunE: func(c *cobra.Command, _ []string) error { return cmdutil.FlagsFromEnvironment(c.Flags()) },
	}
	root.SetUsageFunc(wrapFlags(root.UsageFunc()))
	addCommands(root, program)
	return root
}

// addCommands adds all commands. The help text has the groups in this order, and sorts the commands of each.
func addCommands(root *cobra.Command, program cmdutil.Options) {
	group := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
		for _, c := range commands {
			c.GroupID = title
			root.AddCommand(c)
		}
	}

	group("Start with these",
		lab.NewCommand(),
		setup.NewInitCommand(),
		setup.NewEnrollCommand(program),
		setup.NewSyncCommand(program),
		newSiteCommand(),
		validate.NewCommand(),
		plan.NewCommand(program),
		push.NewCommand(),
		cmdutil.Forwarded(wait.NewCommand(), program),
		cmdutil.Forwarded(status.NewCommand(), program),
		project.NewCommand(),
		page.NewCommand(program),
	)
	group("Find a cause",
		explain.NewCommand(program),
		cmdutil.Forwarded(newHistoryCommand(), program),
		cmdutil.Forwarded(plan.NewStateCommand(program), program),
		newExecCommand(),
	)
	group("Write documents and keys",
		newAllocateCommand(),
		newClientCommand(),
		newEnvCommand(),
		newExportCommand(),
		setup.NewKeyCommand(),
		secrets.NewCommand(),
		newSchemaCommand(),
	)
	group("Control a node",
		newRunCommand(program),
		cmdutil.Forwarded(newReloadCommand(), program),
		cmdutil.Forwarded(newAckCommand(), program),
		cmdutil.Forwarded(newRetryCommand(), program),
		cmdutil.Forwarded(newRekeyCommand(), program),
		unit.NewCommand(program),
		cmdutil.OnlyHere(newReleaseCommand()),
		cmdutil.OnlyHere(newLeaveCommand()),
		cmdutil.OnlyHere(newRestoreFirewallCommand(program)),
		cmdutil.OnlyHere(newCleanupCommand(program)),
	)

	root.AddCommand(newVersionCommand(program), setup.NewRemoteCommand(program), newDrainHint())
}

// rejectUnknownSubcommands makes each group of commands print its help as a command of its own.
// Cobra checks the arguments only of commands that can run, so a misspelt subcommand would succeed.
func rejectUnknownSubcommands(root *cobra.Command) {
	root.InitDefaultCompletionCmd()

	for _, group := range root.Commands() {
		if !group.Runnable() {
			group.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
		}
	}
}

// newDrainHint returns a hidden command that tells users of kubectl how to drain a node.
func newDrainHint() *cobra.Command {
	return &cobra.Command{
		Use:                "drain",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return errors.New(`unknown command "drain"; set "drain: true" in the spec of the Node document`)
		},
	}
}

// wrapFlags returns a usage function that breaks the descriptions of flags at
// column 80. Cobra can do that only with a template, and then the linker cannot
// remove unused methods: the binary grows by a fifth.
func wrapFlags(usage func(*cobra.Command) error) func(*cobra.Command) error {
	return func(c *cobra.Command) error {
		out := c.OutOrStderr()
		defer c.SetOut(out)
		var text strings.Builder
		c.SetOut(&text)
		if err := usage(c); err != nil {
			return err
		}
		local, inherited := c.LocalFlags(), c.InheritedFlags()
		_, err := strings.NewReplacer(
			local.FlagUsages(), wrappedUsages(local),
			inherited.FlagUsages(), wrappedUsages(inherited),
		).WriteString(out, text.String())
		return err
	}
}

// wrappedUsages lists flags in 80 columns. It shows a switch without pflag's suffix [=true|false], which would narrow all descriptions.
func wrappedUsages(flags *pflag.FlagSet) string {
	shown := &pflag.FlagSet{SortFlags: flags.SortFlags}
	flags.VisitAll(func(f *pflag.Flag) {
		plain := *f
		if f.Value.Type() == "bool" {
			plain.Value = struct{ pflag.Value }{f.Value} // hides the method IsBoolFlag
		}
		shown.AddFlag(&plain)
	})
	return shown.FlagUsagesWrapped(80)
}
