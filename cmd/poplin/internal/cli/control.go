package cli

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

// awaitDaemon shows that a command waits for the daemon, until the result is stopped.
func awaitDaemon(c *cobra.Command) *waiting.Log {
	return waiting.Start(c.ErrOrStderr(), waiting.ForDaemon)
}

// newControlCommand returns a command that sends one request to the daemon.
func newControlCommand(use, short, example string, args cobra.PositionalArgs, ask func(context.Context, *api.Client, []string) error) *cobra.Command {
	var runDir string
	c := &cobra.Command{
		Use: use, Short: short, Example: "  " + example, Args: args,
		RunE: func(c *cobra.Command, args []string) error {
			return exit.FromDaemon(ask(c.Context(), api.NewClient(runDir), args))
		},
	}
	c.Flags().StringVar(&runDir, "run-dir", cmdutil.DefaultRunDir, cmdutil.RunDirUsage)
	return c
}

func newReloadCommand() *cobra.Command {
	var c *cobra.Command
	c = newControlCommand("reload", "Make the daemon read the documents now", "poplin reload", cobra.NoArgs,
		func(ctx context.Context, client *api.Client, _ []string) error {
			defer awaitDaemon(c).Stop()
			return client.Reload(ctx)
		})

	c.Long = `Make the daemon read the documents now, without waiting until the directory has
been quiet for a second. Run it when all files are written. The daemon still
waits while git or rsync is writing.

The command returns when the daemon has checked the documents, but before the
change is applied; "poplin wait" waits for that.`
	return c
}

func newAckCommand() *cobra.Command {
	var c *cobra.Command
	c = newControlCommand("ack REVISION", "Accept a revision that is held back", "poplin ack main@4f2c9e1", cobra.ExactArgs(1),
		func(ctx context.Context, client *api.Client, args []string) error {
			log := awaitDaemon(c)
			before, statusErr := client.Status(ctx)
			err := client.Ack(ctx, args[0])
			log.Stop()

			switch {
			case err != nil || statusErr != nil:
			case before.HeldBack != nil:
				display.Printf(c.ErrOrStderr(), "Accepted on %s. Other nodes that hold it back need the same command.\n", before.Node)
			default:
				display.Printf(c.ErrOrStderr(), "All nodes make one more attempt.\n")
			}
			return err
		})
	c.Long = `Accept a revision that this node holds back because it looks like a mistake. For
example, it removes most of the documents. 'poplin status' shows the revision
and the reason. The command accepts it on this node only. A change of the
network still goes on probation.

For a revision that was rolled back, all nodes make one more attempt.`
	return c
}

func newRetryCommand() *cobra.Command {
	var c *cobra.Command
	c = newControlCommand("retry [NAME...]", "Repeat failed orders of certificates now", "poplin retry shop.example.com",
		cobra.ArbitraryArgs,
		func(ctx context.Context, client *api.Client, names []string) error {
			log := awaitDaemon(c)
			err := client.RetryCertificates(ctx, names)
			if log.Stop(); err != nil {
				return err
			}

			display.Printf(c.ErrOrStderr(), "The proxies repeat failed orders now. 'poplin status routes' shows the result.\n")
			return nil
		})

	c.Long = `Repeat the failed orders of some certificates, or of all, without waiting for
the next attempt. Run it as root on any node with a proxy of the class: the
class makes one attempt for each name. A valid certificate is replaced only if
the authority advises that.

Repair the cause first. Let's Encrypt allows a name five failures in an hour.`
	return c
}

func newReleaseCommand() *cobra.Command {
	var yes bool
	var c *cobra.Command
	c = newControlCommand("release NODE|SUBNET", "Release the subnets that a node has claimed", "poplin release node-9", cobra.ExactArgs(1),
		func(ctx context.Context, client *api.Client, args []string) error {
			status, err := client.Status(ctx)
			if err != nil {
				return err
			}
			if node := aliveOwner(status, args[0]); node != "" && !yes {
				if !cmdutil.Confirmed(c, node+" is alive. The other nodes will no longer reach its pods. Release its subnets?") {
					return fmt.Errorf("nothing was released: %s is alive (use --yes to release anyway)", node)
				}
			}

			defer awaitDaemon(c).Stop()
			return client.Release(ctx, args[0])
		})
	c.Long = `Release the subnets that a node has claimed, or one of them, so that other nodes
can claim them. Use it for a node that is gone, or to give a node another
subnet. If a node that is gone has a Node document, delete that instead.

If the node is alive, the command asks for confirmation: the pods keep their old
addresses, at which the other nodes no longer reach them. To give the pods new
addresses, remove their documents and add them again.`
	c.ValidArgsFunction = cmdutil.CompleteNames("node")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c
}

// aliveOwner returns the alive node that has this name or subnet, or "".
func aliveOwner(s api.Status, nameOrSubnet string) (node string) {
	subnet, _ := netip.ParsePrefix(nameOrSubnet)
	contains := func(p netip.Prefix) bool { return p == subnet.Masked() }
	if s.Node == nameOrSubnet || slices.ContainsFunc(s.Claims, func(c api.Claim) bool { return contains(c.Subnet) }) {
		return s.Node
	}
	for _, p := range s.Peers {
		if p.State == "alive" && (p.Name == nameOrSubnet || slices.ContainsFunc(p.Subnets, contains)) {
			return p.Name
		}
	}
	return ""
}

func newRekeyCommand() *cobra.Command {
	var force bool
	var c *cobra.Command
	c = newControlCommand("rekey", "Replace the WireGuard key of this node", "poplin rekey", cobra.NoArgs,
		func(ctx context.Context, client *api.Client, _ []string) error {
			log := awaitDaemon(c)
			defer log.Stop()

			before, err := client.Status(ctx)
			if err == nil && !force {
				err = checkRekey(before)
			}
			if err != nil {
				return err
			}

			if err := client.Rekey(ctx); err != nil {
				return err
			}

			status, err := client.Status(ctx)
			if log.Stop(); err == nil && status.NextKey != "" && status.PublicKey == before.PublicKey {
				display.Printf(c.ErrOrStderr(), "Commit this as spec.publicKey of Node %s. The node switches when it gets the commit.\n",
					status.Node)
				_, err = display.Printf(c.OutOrStdout(), "%s\n", status.NextKey)
			}
			return err
		})
	c.Long = `Replace the WireGuard key of this node. The other nodes receive the new public
key within a second. Packets are delayed or retransmitted until then.

With spec.gossip.nodeKeys, the command only prints the next key, a new one
each time. The node switches when its Node document has it as publicKey,
and back if that commit is reverted. The command refuses if the commit would
have to travel through the tunnels that it changes.

Otherwise the command fails if the Node has a publicKey. Remove that first.`
	c.Flags().BoolVar(&force, "force", false, "print the next key even if the git server is inside the cluster")
	return c
}
