package project

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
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
end, or after a minute without progress. Other projects keep running.

The export fails before the pause if the archive would lack data, such as a
directory elsewhere on the host, unless --without or the Project's annotation
data.poplin/skip-export names that place. Keep the archive private: it has the
passwords. A file gets the mode 600.`

	importHelp = `Read an archive of "poplin project export" from standard input, and write it to
a host. The project starts there once its Project selects that host.

Nothing is overwritten: the host must have no data of this project. An archive
that is cut off or damaged leaves nothing behind. A new host needs no setup yet:
name it with both --host and --node.`

	purgeHelp = `Delete the directory, the volumes and the state of a project on one host, such
as the old copy after a move. The project must not run there. The question lists
all that is deleted. External volumes stay. Nothing is deleted if another
project uses a part, or if a file system is mounted in one.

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

	without := c.Flags().StringSlice("without", nil, "`places` that the archive may lack, as a refused export names them")

	return onProject(c, oneNodeUsage, func(ctx context.Context, t *target, _ []string) error {
		if t.writesTerminal() {
			return errors.New("the archive goes to standard output; redirect that to a file or a pipe")
		}

		node, err := t.chooseOne(t.withData(), "has data of")
		if err != nil {
			return err
		}
		if err := keepPrivate(c.OutOrStdout()); err != nil {
			return exit.With(exit.Runtime, fmt.Errorf("the archive has passwords, and other users could read it: %w; use a pipe", err))
		}

		order := t.order(deploy.Export, node)
		order.Without = places.Parse(strings.Join(*without, ","))
		return t.runShown(ctx, order, remote.Streams{Out: c.OutOrStdout()})
	})
}

// keepPrivate closes an output to other users, if it is a file.
func keepPrivate(out io.Writer) error {
	file, isFile := out.(*os.File)
	if !isFile {
		return nil
	}

	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	return file.Chmod(0o600)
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
		if err := t.runShown(ctx, t.order(deploy.Import, node), streams); err != nil {
			return err
		}

		display.Printf(c.OutOrStdout(), "%s starts on %s %s.\n", t.Name, node, startCondition(t.host(node)))
		return nil
	})
}

// startCondition says when a host starts a project that it has imported.
func startCondition(h api.ProjectHost) string {
	switch {
	case !h.Selected:
		return "when a commit selects that node in its Project"
	case h.State == api.ProjectUnknown:
		return "when that host has joined the cluster with a deployer: run `poplin sync setup --deploy` for it"
	case h.State == api.ProjectNoDeployer, h.State == api.ProjectStuck:
		return "when its deployer takes commits. Now " + h.Error + "; " + h.Remedy
	case h.State == api.ProjectPending:
		return "when its deployer has taken the commit; `poplin wait deployed` waits for that"
	}
	return "now; `poplin wait deployed` waits for that"
}

func newPurgeCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "purge PROJECT --node NODE", Short: "Delete the data of a project on one host", Long: purgeHelp,
		Example: "  poplin project purge shop --node alpha",
		Args:    cobra.ExactArgs(1), Annotations: map[string]string{takesUnlisted: "yes"},
	}
	isConfirmed := c.Flags().BoolP("yes", "y", false, "do not ask")
	force := c.Flags().Bool("force", false, "also delete the source of an unconfirmed move; keep volumes that others use")

	return onProject(c, "the `node` whose copy is deleted", func(ctx context.Context, t *target, _ []string) error {
		if t.node == "" {
			return errors.New("--node is required; `poplin status projects` shows the hosts that have data")
		}

		running := t.nodesWhere(func(h api.ProjectHost) bool { return len(h.Images) > 0 })
		if t.copyOn(t.node).Reason == deploy.MovedAway && len(running)+len(t.withStoppedData()) == 0 && !*force {
			return exit.With(exit.Runtime, errors.New("no other host is known to have the data; to delete it all the same, add --force"))
		}

		order := t.order(deploy.Purge, t.node)
		order.Force = *force
		if !*isConfirmed {
			var err error
			if order.Confirmed, err = t.confirmPurge(ctx, order); err != nil {
				return err
			}
		}
		return t.runWithText(ctx, order)
	})
}

// confirmPurge asks the host what an order would delete, and the user whether it may. The result is not nil.
func (t *target) confirmPurge(ctx context.Context, order deploy.Order) ([]string, error) {
	var answer bytes.Buffer
	order.DryRun = true
	if err := t.run(ctx, order, remote.Streams{Out: &answer}); err != nil {
		return nil, err
	}

	var listed []string
	if err := json.Unmarshal(answer.Bytes(), &listed); err != nil {
		return nil, exit.With(exit.Runtime, fmt.Errorf("%s has not told what it would delete: %w", order.Node, err))
	}
	if len(listed) == 0 {
		return []string{}, nil
	}

	display.Printf(t.command.ErrOrStderr(), "%s has these parts of %s:\n", order.Node, t.Name)
	for _, part := range listed {
		display.Printf(t.command.ErrOrStderr(), "  %s\n", part)
	}
	if !cmdutil.Confirmed(t.command, "Delete them for good?") {
		return nil, exit.With(exit.Runtime, errors.New("nothing was deleted; a script needs --yes"))
	}
	return listed, nil
}
