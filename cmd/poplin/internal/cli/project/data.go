package project

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

const (
	exportHelp = `Write a tar with a project's data of one moment to standard output: its
directory with the env files, its volumes, and what the deployer remembers.

The project's containers that can write are paused meanwhile. They resume at the
end, or after a minute without progress. Other projects keep running. Each mount
that is left out is named. Keep the archive private: it has the passwords.`

	importHelp = `Read an archive of "poplin project export" from standard input, and write it to
a host. The project starts there once its Project selects that host.

Nothing is overwritten: the host must have no data of this project. An archive
that is cut off leaves nothing behind. A new host needs no setup yet: name it
with both --host and --node.`

	purgeHelp = `Delete the directory, the volumes and the state of a project on one host, such
as the old copy after a move. The project must have no containers there.
External volumes stay.

If its Project selects the host, it stays stopped until an import or a move.`
)

func newExportCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "export PROJECT", Short: "Write the data of a project as a tar", Long: exportHelp,
		Example: `  poplin project export shop | age -R ~/.ssh/id_ed25519.pub >shop.tar.age
  restic backup --stdin-filename shop.tar --stdin-from-command -- \
    poplin project export shop`,
		Args: cobra.ExactArgs(1), Annotations: map[string]string{takesUnlisted: "yes"},
	}

	return onProject(c, oneNodeUsage, func(ctx context.Context, t *target, _ []string) error {
		if t.writesTerminal() {
			return errors.New("the archive goes to standard output; redirect that to a file or a pipe")
		}

		node, err := t.chooseOne(t.withData(), "has data of")
		if err != nil {
			return err
		}
		return t.run(ctx, t.order(deploy.Export, node), remote.Streams{Out: c.OutOrStdout()})
	})
}

func newImportCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "import PROJECT", Short: "Give a host the data of an export", Long: importHelp,
		Example: "  restic dump latest shop.tar | poplin project import shop --node beta",
		Args:    cobra.ExactArgs(1), Annotations: map[string]string{takesUnlisted: "yes", takesNewHost: "yes"},
	}

	const nodeUsage = "the `node`, unless the Project selects it and no other"
	return onProject(c, nodeUsage, func(ctx context.Context, t *target, _ []string) error {
		if t.readsTerminal() {
			return errors.New("the archive comes from standard input; redirect a file or a pipe to it")
		}

		node, err := t.chooseOne(t.nodesWhere(isSelected), "is selected for")
		if err != nil {
			return err
		}

		streams := remote.Streams{In: t.input(), Out: remote.NewPrintable(c.OutOrStdout())}
		if err := t.run(ctx, t.order(deploy.Import, node), streams); err != nil {
			return err
		}

		if t.host(node).Selected {
			display.Printf(c.OutOrStdout(), "%s starts on %s now; `poplin wait deployed` waits for that.\n", t.Name, node)
		} else {
			display.Printf(c.OutOrStdout(), "%s starts on %s when a commit selects that node in its Project.\n", t.Name, node)
		}
		return nil
	})
}

func newPurgeCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "purge PROJECT --node NODE", Short: "Delete the data of a project on one host", Long: purgeHelp,
		Example: "  poplin project purge shop --node alpha",
		Args:    cobra.ExactArgs(1), Annotations: map[string]string{takesUnlisted: "yes"},
	}
	isConfirmed := c.Flags().BoolP("yes", "y", false, "do not ask")
	force := c.Flags().Bool("force", false, "also delete the source of a move whose target has no whole copy")

	return onProject(c, "the `node` whose copy is deleted", func(ctx context.Context, t *target, _ []string) error {
		if t.node == "" {
			return errors.New("--node is required; `poplin status projects` shows the hosts that have data")
		}

		running := t.nodesWhere(func(h api.ProjectHost) bool { return len(h.Images) > 0 })
		if t.copyOn(t.node).Reason == deploy.MovedAway && len(running)+len(t.withStoppedData()) == 0 && !*force {
			return exit.With(exit.Runtime, errors.New("no other host is known to have the data; to delete it all the same, add --force"))
		}

		question := fmt.Sprintf("Delete the directory and the volumes of %s on %s for good?", t.Name, t.node)
		if !*isConfirmed && !cmdutil.Confirmed(c, question) {
			return exit.With(exit.Runtime, errors.New("nothing was deleted; a script needs --yes"))
		}

		order := t.order(deploy.Purge, t.node)
		order.Force = *force
		return t.runWithText(ctx, order)
	})
}
