// Package secrets is `poplin secrets`, and the way by which the public keys of hosts reach it: ssh, and never gossip.
package secrets

import (
	"errors"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/secrets"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
)

const help = `Let the authors and the hosts of each Project with "decrypt: true" read its
encrypted files, and nobody who has left. DIR is the directory of your
documents, by default the current one. No host changes until you push.

The command asks those hosts for their public keys through ssh, and lists them
in .poplinrecipients, beside the authors. The first author is you. It then
writes rules to .sops.yaml, and has sops update the files. Rules and recipients
that others have put there stay.

Run it when the authors, or the hosts of a Project, have changed. It needs sops,
and a key that can read the files. Edit those with "sops edit FILE".`

// NewCommand returns `poplin secrets`.
func NewCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "secrets [DIR]", Short: "Choose who can read the encrypted files of Projects", Long: help,
		Example: "  poplin secrets --host root@alpha\n  sops edit compose/shop/.sops.env",
		Args:    cobra.MaximumNArgs(1),
	}
	cmdutil.AddRemoteFlags(c, "reach the hosts through the node `[USER@]HOST`")
	isOffline := c.Flags().Bool("offline", false, "ask no host, and use the keys that are listed")

	c.RunE = func(c *cobra.Command, args []string) error {
		job := Job{Dir: cmdutil.DirOrCurrent(args), IsOffline: *isOffline}
		if err := job.Run(c); err != nil {
			return err
		}

		display.Printf(c.OutOrStdout(), "The authors and nodes in .poplinrecipients can read their files.\n")
		return nil
	}
	return c
}

// CheckReady returns an error if a directory has documents, and sops is not installed.
func CheckReady(dir string) error {
	if _, _, err := scaffold.ReadDocuments(dir); err != nil {
		return nil // the user commits on another machine
	}
	return exit.With(exit.Runtime, secrets.FindProgram())
}

// Job is the work of the command, which other commands do too.
type Job struct {
	Dir       string
	IsOffline bool
	// New is secrets.Update.New.
	New map[string]string
}

// Run returns an error with its exit code unless all hosts can read their files.
func (j Job) Run(c *cobra.Command) error {
	_, documents, err := scaffold.ReadDocuments(j.Dir)
	if err != nil {
		return exit.FromDaemon(err)
	}

	dir, err := filepath.Abs(j.Dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return exit.With(exit.Runtime, err)
	}

	update := secrets.Update{Dir: dir, Documents: documents, New: j.New, Out: c.OutOrStdout()}
	var identityErr error
	update.AskNodes = func(names []string) (keys map[string]string) {
		if !j.IsOffline {
			keys, identityErr = askNodes(c, documents, names)
		}
		return keys
	}

	err = update.Run(c.Context())
	if err := errors.Join(err, identityErr); err != nil {
		return exit.With(exit.Runtime, err)
	}

	found := secrets.Check(dir, documents, clone.OpenWorkTree(c.Context(), dir))
	found.WriteText(c.ErrOrStderr(), cmdutil.IsColourTerminal(c.ErrOrStderr()))
	if found.Errors() > 0 {
		return exit.With(exit.Invalid, errors.New("hosts would refuse "+schema.Plural(found.Errors(), "file")))
	}
	return nil
}
