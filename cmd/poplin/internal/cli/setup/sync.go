package setup

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
)

func NewSyncCommand(program cmdutil.Options) *cobra.Command {
	c := &cobra.Command{
		Use:   "sync",
		Short: "Fetch the documents from git or from a Flux artifact",
		Long: `Fetch the documents from git or from a Flux artifact. An agent without
privileges fetches and validates each revision, and passes it to the daemon.`,
		Example: `  poplin sync setup git@git.example.com:network.git --ssh-signers signers
  poplin sync now`,
		Args: cobra.NoArgs,
	}
	c.AddCommand(newSyncSetupCommand(), cmdutil.Forwarded(newSyncNowCommand(), program), newSyncRunCommand(), newSyncPurgeCommand())
	return c
}

// sourceFlags registers the flags that describe a source.
func sourceFlags(flags *pflag.FlagSet, s *gitsync.Settings) {
	flags.StringVar(&s.Branch, "branch", "", "branch to follow (default: main)")
	flags.StringVar(&s.Path, "path", "", "`directory` of the documents in the source (default: the top)")
	flags.StringVar(&s.SSHSigners, "ssh-signers", "", "trust commits that are signed by an SSH key in this `file`, with lines of NAME KEY")
	flags.StringVar(&s.GPGKeys, "gpg-keys", "", "trust commits that are signed by a GPG key in this `file`, as gpg --export writes it")
	flags.StringVar(&s.CosignKeys, "cosign-keys", "", "trust artifacts that are signed by a public key in this `file`, such as cosign.pub")
	flags.BoolVar(&s.PlainHTTP, "plain-http", false, "allow a registry without HTTPS")
	flags.BoolVar(&s.NoSignatures, "no-signatures", false, "trust whoever can write to the source")
	flags.StringVar(&s.SSHKey, "ssh-key", "", "`file` of the private deploy key, without a passphrase")
	flags.StringVar(&s.KnownHosts, "known-hosts", "", "`file` with the host key of the SSH server")
}

func newSyncNowCommand() *cobra.Command {
	var request gitsync.Request
	var dir string
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "now",
		Short: "Fetch the documents at once",
		Long: `Make the agent of this host fetch at once, and print the outcome. The other
nodes fetch as soon as they see that this one has a new revision.

The exit code is 3 if the newest revision is refused, and 4 if the fetch fails.`,
		Example: `  poplin sync now && poplin wait revision "$(git rev-parse HEAD)" --all
  poplin sync now --accept-rewrite 4f2c9e1`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := request.Check(); err != nil {
				return err
			}

			if !cmdutil.IsLinux {
				return cmdutil.ErrNeedsLinux("sync now", cmdutil.RunOnHost)
			}

			ctx, cancel := context.WithTimeout(c.Context(), timeout)
			defer cancel()
			outcome, err := waiting.During(c.ErrOrStderr(), "Waiting for `poplin sync` to fetch",
				func() (gitsync.Outcome, error) { return gitsync.Now(ctx, dir, request) })
			for _, w := range outcome.Warnings {
				display.Printf(c.ErrOrStderr(), "Warning: %s\n  Remedy: %s\n", w.What, w.Remedy)
			}
			if err == nil {
				err = outcome.Err()
			}
			if err != nil {
				return withSyncCode(err)
			}

			verb := "Already at"
			if outcome.Switched {
				verb = "Switched to"
			}
			_, err = display.Printf(c.OutOrStdout(), "%s %s of %s\n", verb, syncstate.Label(outcome.Revision), outcome.Source)
			return exit.With(exit.Runtime, err)
		},
	}

	c.Flags().StringVar(&dir, "sync-dir", gitsync.DefaultDir, cmdutil.SyncDirUsage)
	c.Flags().StringVar(&request.AcceptRewrite, "accept-rewrite", "", cmdutil.AcceptRewriteUsage)
	c.Flags().DurationVar(&timeout, "timeout", 2*time.Minute, "maximum time to wait")
	return c
}

// withSyncCode gives a refusal the exit code of invalid documents.
func withSyncCode(err error) error {
	if _, ok := errors.AsType[*gitsync.RefusedError](err); ok {
		return exit.With(exit.Invalid, err)
	}
	return exit.With(exit.Runtime, err)
}
