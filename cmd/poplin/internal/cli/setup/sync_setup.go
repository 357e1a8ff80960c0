package setup

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/wait"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/overlay/durable"
)

// syncSetupFlags are the flags of sync setup.
type syncSetupFlags struct {
	gitsync.Setup
	gossipKey string
	takePorts bool
	from      string
	timeout   time.Duration
}

func newSyncSetupCommand() *cobra.Command {
	var f syncSetupFlags
	c := &cobra.Command{
		Use:   "setup [URL]",
		Short: "Make a host follow a git repository or a Flux artifact",
		Long: `Make this host follow a git repository or a Flux artifact (oci://). Run it as
root, on a new host or on a running one. It can be repeated with other settings.

It copies the files that the flags name to /etc/poplin/sync, and has the agent
fetch. Only if that succeeds, it replaces /etc/poplin/config by a link, keeps
the former directory, starts the daemon, and waits until that has the revision.

A repetition that has nothing to do prints a line that starts "Nothing changed".

Git needs --ssh-signers, --gpg-keys or --no-signatures, and an artifact needs
--cosign-keys or --no-signatures. Without --ssh-key, it creates a deploy key for
an SSH server. If URL is -, it is read from standard input, which keeps
credentials out of the list of processes.

With --deploy, the host also runs its Projects with docker compose. Whoever can
sign is then root on it. A later setup without the flag leaves that on;
"systemctl disable --now poplin-deploy" ends it.

With --host, it sets up that host, with the files of this machine. What you do
not name stays as the host has it; --gpg-keys '' removes those keys. A new host
gets it from the node in --from, or else from the clone that you are in: its
origin, branch and directory, and the key with which you sign. The only Node of
a cluster gets a new gossip key.

The exit code is 3 if the newest revision is refused, and 7 if it is held back.`,
		Example: `  poplin sync setup --host root@alpha --deploy    # in your clone
  poplin sync setup git@git.example.com:network.git --ssh-signers signers \
    --accept-host-key --gossip-key gossip.key
  poplin sync setup - --path network --gpg-keys keys.asc <url-with-token
  poplin sync setup oci://oci.example.com/network:main --cosign-keys cosign.pub`,
		Args: cobra.MaximumNArgs(1),
		RunE: f.run,
	}

	sourceFlags(c.Flags(), &f.Settings)
	c.Flags().BoolVar(&f.AcceptHostKey, "accept-host-key", false, "trust the host key that the SSH server presents now, and print it")
	c.Flags().StringVar(&f.AcceptRewrite, "accept-rewrite", "", cmdutil.AcceptRewriteUsage)
	c.Flags().BoolVar(&f.Deploy, "deploy", false, "enable poplin-deploy, which runs the Projects of signed commits or artifacts")
	c.Flags().StringVar(&f.gossipKey, "gossip-key", "", "`file` to install as "+cmdutil.DefaultKeyFile+" on a new host")
	c.Flags().DurationVar(&f.timeout, "timeout", time.Minute, "maximum time to wait for the daemon")
	cmdutil.AddRemoteFlags(c, "set up `[USER@]HOST` through ssh")
	c.Flags().StringVar(&f.from, "from", "", "with --host, copy the keys and settings of the node `[USER@]HOST`")
	c.Flags().BoolVar(&f.takePorts, "take-ports", false, takePortsUsage)
	c.MarkFlagsMutuallyExclusive("accept-host-key", "known-hosts")
	return c
}

func (f *syncSetupFlags) run(c *cobra.Command, args []string) (err error) {
	if len(args) == 1 {
		f.URL = args[0]
	}
	if f.URL == "-" {
		f.URL = cmdutil.ReadLine(c.InOrStdin())
	}

	switch h, isRemote := cmdutil.RemoteHost(c); {
	case len(args) == 1 && f.URL == "":
		return f.Check()
	case isRemote:
		return f.runFor(c, h)
	case len(args) == 0 || f.from != "":
		return errors.New("name the URL to set up this machine, or another host with --host [USER@]HOST; --from needs that too")
	}

	f.Confirm = func() bool { return confirmAccess(c) }
	return f.runHere(c)
}

func (f *syncSetupFlags) runHere(c *cobra.Command) (err error) {
	if err := f.Check(); err != nil {
		return err
	}

	if !cmdutil.IsLinux {
		return cmdutil.ErrNeedsLinux("sync setup", cmdutil.UseHostFlag)
	}

	if f.Host, err = gitsync.ThisHost(cmdutil.DefaultConfig); err != nil {
		return exit.With(exit.Runtime, err)
	}
	f.Out = c.OutOrStdout()
	f.Admit = checkFetched

	// A daemon that runs without a key has unencrypted gossip.
	daemon := api.NewClient(cmdutil.DefaultRunDir)
	if _, err := daemon.Status(c.Context()); err != nil || f.gossipKey != "" {
		f.Changed = f.Changed || !durable.Exists(cmdutil.DefaultKeyFile)
		if err := InstallGossipKey(f.gossipKey, cmdutil.DefaultKeyFile); err != nil {
			return exit.With(exit.Runtime, err)
		}
	}

	revision, err := f.Run(c.Context())
	if err != nil {
		return withSyncCode(err)
	}

	ctx, cancel := context.WithTimeout(c.Context(), f.timeout)
	defer cancel()

	poller := wait.Poller{Client: daemon, Reasons: waiting.Start(c.ErrOrStderr(), waiting.ForDaemon)}
	return awaitFollowing(ctx, f.Out, poller, syncstate.Label(revision))
}

// InstallGossipKey copies the file from to the key file, which it never replaces. If from is "", the key file must exist.
func InstallGossipKey(from, keyFile string) error {
	installed, err := cmdutil.ReadText(keyFile)
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case missing && from == "":
		return fmt.Errorf("%s is missing: pass the key of the cluster with --gossip-key FILE; `poplin key new FILE` creates one", keyFile)
	case err != nil && !missing || from == "":
		return err
	}

	key, err := cmdutil.ReadText(from)
	switch {
	case err != nil:
		return err
	case len(provision.GossipKeysIn(key)) == 0:
		return fmt.Errorf("%s is not a gossip key; `poplin key new FILE` creates one", from)
	case missing:
		return cmdutil.CreateFile(keyFile, key, 0o600)
	case !bytes.Equal(bytes.TrimSpace(key), bytes.TrimSpace(installed)):
		return fmt.Errorf("%s differs from %s: leave out --gossip-key, or see `poplin key new --help` to replace the key", from, keyFile)
	}
	return nil
}

// confirmAccess waits for the operator if standard input is a terminal.
func confirmAccess(c *cobra.Command) bool {
	if !term.IsTerminal(syscall.Stdin) {
		display.Printf(c.OutOrStdout(), "Then run this command again.\n")
		return false
	}

	display.Printf(c.OutOrStdout(), "Then press Enter, or Ctrl-C to give up. ")
	pressed := make(chan error, 1)
	go func() {
		_, err := bufio.NewReader(os.Stdin).ReadString('\n')
		pressed <- err
	}()

	select {
	case err := <-pressed:
		return err == nil
	case <-c.Context().Done():
		return false
	}
}

// settleTime is how long setup waits for a daemon that has the revision to apply it.
const settleTime = 3 * time.Second

// awaitFollowing waits until the daemon has taken a revision. It does not insist that the revision is applied,
// because a first node needs a second one for that, and probation needs all nodes.
func awaitFollowing(ctx context.Context, out io.Writer, poller wait.Poller, label string) error {
	var refusal error
	var pending string
	var taken time.Time

	err := poller.For(ctx, func(s api.Status) (bool, string) {
		var applied bool
		applied, pending = progress.Follows(s, label, false)
		if refusal = turnedDown(s, label); applied || refusal != nil {
			return true, ""
		}

		if taken.IsZero() && (s.Revision == label || s.Rollout != nil && s.Rollout.Revision == label) {
			taken = time.Now()
		}
		return !taken.IsZero() && time.Since(taken) >= settleTime, pending + "; see `poplin status`"
	})
	if poller.Reasons.Stop(); err != nil || refusal != nil {
		return cmp.Or(refusal, exit.With(exit.Runtime, err))
	}

	if pending != "" {
		pending = ", but " + pending
	}
	display.Printf(out, "The daemon follows %s%s\n", label, pending)
	return nil
}

// turnedDown returns an error if the daemon has read a revision, and does not follow it.
func turnedDown(s api.Status, label string) error {
	switch o := progress.WantedRevision(label).On(progress.Self(s, time.Now())); {
	case o.State == progress.HeldBack:
		return exit.With(exit.HeldBack, fmt.Errorf("the daemon holds %s back: %s; see `poplin status`", label, o.Reason))
	case o.State == progress.Rejected:
		return exit.With(exit.Invalid, fmt.Errorf("the daemon has rejected %s; `poplin status` shows the errors", label))
	case s.Rollout != nil && s.Rollout.Revision == label && s.Rollout.Stopped != "":
		return exit.With(exit.HeldBack, fmt.Errorf("%s is %s; see `poplin status`", label, s.Rollout.Stopped))
	}
	return nil
}
