// Package wait implements `poplin wait`. It only polls: rollout/progress and the views of the subjects say what is missing.
package wait

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	members "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/view"
	projects "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/projects/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

const waitHelp = `Wait until this node has reached a state:

  wait ready               the node is in sync with its documents
  wait synced              the node has applied the newest commit of its source
  wait revision ID         the node has applied a revision, such as 4f2c9e1
  wait pod NAMESPACE/NAME  the pod has its network, so that processes can start
  wait unit UNIT           a systemd unit runs, and all nodes use its ready pod
  wait revoked NAME        the node refuses a removed node, client or public key
  wait deployed [PROJECT]  all hosts run the projects of the newest commit

The exit code is 4 if that takes longer than --timeout. A revision on probation
must also be confirmed. "wait revision" ends early, with code 4 and the reason,
if the revision cannot arrive: it is refused, rejected or rolled back, or the
source cannot be fetched.

After two seconds, each wait prints its reason to standard error, and then each
new one.

After a boot, a node is ready with the revision that it has saved. "wait synced"
makes "poplin sync" fetch, repeats failed fetches, and needs root. It ends early
if the commit is refused, rejected, held back or rolled back. With --timeout, it
prints the reason instead, and waits for a correcting commit. If the documents
come by rsync or another program, use "wait revision".

"wait deployed" fetches like "wait synced", unless --revision names the commit.
It waits for all projects, or for the named ones, by default for 15 minutes. It
ends early, with code 4 and the cause, if a host refuses that commit, fails with
it, or has no deployer. It waits for a host that is down, unless it is drained.

--all leaves out nodes that do not answer, except with "wait revoked". For a
client, that always waits for the node to which the client connected.`

func NewCommand() *cobra.Command {
	var runDir, syncDir, commit string
	var timeout time.Duration
	var all bool
	c := &cobra.Command{
		Use:   "wait ready|synced|revision|pod|unit|revoked|deployed [NAME...]",
		Short: "Wait until this node has reached a state",
		Long:  waitHelp,
		Example: `  poplin wait ready
  poplin wait revision 4f2c9e1 --all --timeout 2m
  poplin wait pod default/web-1
  systemctl restart api && poplin wait unit api
  poplin wait deployed shop`,
		Args: checkWaitArgs,
		RunE: func(c *cobra.Command, args []string) error {
			if args[0] == "deployed" && !c.Flags().Changed("timeout") {
				timeout = deployTimeout
			}
			ctx, cancel := context.WithTimeout(c.Context(), timeout)
			defer cancel()

			cmdutil.NoteIfNoNode(c)
			poller := Poller{Client: api.NewClient(runDir), Reasons: waiting.Start(c.ErrOrStderr(), waiting.ForDaemon)}
			defer poller.Reasons.Stop()

			fetch := &syncWait{client: poller.Client, dir: syncDir, reasons: poller.Reasons}
			if args[0] == "deployed" {
				w := projects.Deployment{Revision: commit, Names: args[1:]}
				return exit.With(exit.Runtime, awaitDeployment(ctx, w, fetch, c.ErrOrStderr()))
			}
			if args[0] == "synced" && len(args) == 1 {
				fetch.all, fetch.awaitsCorrection, fetch.log = all, c.Flags().Changed("timeout"), c.ErrOrStderr()
				return exit.With(exit.Runtime, fetch.run(ctx))
			}

			if kind, unit := splitCondition(args); kind == "unit" && unit != "" {
				return exit.With(exit.Runtime, poller.awaitUnit(ctx, unit))
			}

			condition, err := waitCondition(args, all)
			if err != nil {
				return exit.With(exit.Usage, err)
			}
			if kind, revision := splitCondition(args); kind == "revision" {
				hopeless := func(s api.Status) string { return progress.Obstacle(s, revision, all) }
				return exit.With(exit.Runtime, poller.Unless(ctx, condition, hopeless))
			}
			return exit.With(exit.Runtime, poller.For(ctx, condition))
		},
	}
	c.PostRun = func(c *cobra.Command, args []string) {
		if kind, _ := splitCondition(args); all && (kind == "synced" || kind == "revision") {
			warnOfSilentNodes(c, api.NewClient(runDir))
		}
	}
	c.ValidArgsFunction = completeWait
	c.Flags().StringVar(&runDir, "run-dir", cmdutil.DefaultRunDir, cmdutil.RunDirUsage)
	c.Flags().StringVar(&syncDir, "sync-dir", gitsync.DefaultDir, "with synced or deployed: "+cmdutil.SyncDirUsage)
	c.Flags().StringVar(&commit, "revision", "", "with deployed: the commit to wait for, instead of the newest")
	c.Flags().DurationVar(&timeout, "timeout", time.Minute, "maximum time to wait")
	c.Flags().BoolVar(&all, "all", false, "with revision, synced or revoked: wait for the other nodes, too")
	return c
}

func checkWaitArgs(c *cobra.Command, args []string) error {
	switch {
	case len(args) > 0 && args[0] == "deployed":
		return nil
	case c.Flags().Changed("revision"):
		return errors.New("--revision needs `wait deployed`")
	}
	return cobra.RangeArgs(1, 2)(c, args)
}

// warnOfSilentNodes names the nodes that --all has left out. The revision itself may have cut them off.
func warnOfSilentNodes(c *cobra.Command, client *api.Client) {
	s, _ := client.Status(c.Context()) // the wait has succeeded
	for _, p := range s.Peers {
		if p.State != "alive" {
			display.Printf(c.ErrOrStderr(), "Warning: %s does not answer, and may lack the revision\n", p.Name)
		}
	}
}

// statusCondition reports whether a status is the desired one, or else what is missing.
type statusCondition = func(api.Status) (bool, string)

// ObstacleGrace is how long an obstacle must last. Gossip may still show one that was just removed.
const ObstacleGrace = 2 * time.Second

// Poller waits for a state of a daemon.
type Poller struct {
	Client *api.Client
	// Reasons gets what is missing. It may be nil.
	Reasons *waiting.Log
}

// For polls the daemon until the condition holds. A daemon that does not
// answer may still be starting, so that is no error.
func (p Poller) For(ctx context.Context, condition func(api.Status) (bool, string)) error {
	return p.Unless(ctx, condition, func(api.Status) string { return "" })
}

// Unless is For, but gives up when hopeless says why the condition will not hold.
func (p Poller) Unless(ctx context.Context, condition statusCondition, hopeless func(api.Status) string) error {
	missing := "the daemon is not reachable"
	began := time.Now()
	lastHope := began
	for {
		asked := time.Now()
		s, err := p.Client.Status(ctx)
		if errors.Is(err, api.ErrNoAnswer) || err != nil && time.Since(asked) >= ObstacleGrace {
			missing = api.ErrNoAnswer.Error()
		}
		if err == nil {
			var done bool
			if done, missing = condition(s); done {
				return nil
			}

			reason := hopeless(s)
			missing = cmp.Or(reason, missing)
			if reason == "" {
				lastHope = time.Now()
			} else if time.Since(lastHope) >= ObstacleGrace && !progress.MayHaveMissedAck(s, began) {
				return errors.New("the revision does not arrive: " + reason)
			}
		}

		p.Reasons.Set("Waiting: " + missing)
		if !wake.Wait(ctx, time.After(cmdutil.WatchInterval)) {
			return fmt.Errorf("timed out: %s", missing)
		}
	}
}

// waitCondition parses what to wait for. The condition also returns what is
// missing. A pod may be written NS_NAME, as in names of systemd units.
func waitCondition(args []string, all bool) (func(api.Status) (bool, string), error) {
	kind, rest := splitCondition(args)
	switch {
	case args[0] == "ready" && len(args) == 1:
		return progress.InSync, nil
	case kind == "revision" && rest != "":
		return func(s api.Status) (bool, string) { return progress.Follows(s, rest, all) }, nil
	case kind == "revoked" && rest != "":
		return func(s api.Status) (bool, string) { return members.Refuses(s, rest, all) }, nil
	case kind == "pod" && rest != "":
		if namespace, pod, ok := strings.Cut(rest, "_"); ok && !strings.Contains(rest, "/") {
			rest = namespace + "/" + pod
		}
		name, err := schema.ParseName(rest)
		if err != nil {
			return nil, err
		}
		return func(s api.Status) (bool, string) { return progress.HasPod(s, name) }, nil
	}
	return nil, fmt.Errorf("%q is not a condition: must be ready, revision REVISION, synced, deployed, revoked NAME, unit UNIT "+
		"or pod NAMESPACE/NAME", strings.Join(args, " "))
}

// splitCondition accepts KIND ARGUMENT and KIND/ARGUMENT.
func splitCondition(args []string) (kind, argument string) {
	kind, argument, slash := strings.Cut(args[0], "/")
	if !slash && len(args) == 2 {
		argument = args[1]
	}
	return kind, argument
}

// completeWait completes the arguments of wait.
func completeWait(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return []string{"ready", "synced", "revision", "pod", "unit", "revoked", "deployed"}, cobra.ShellCompDirectiveNoFileComp
	}
	return cmdutil.CompleteNames(args[0])(c, args[1:], typed)
}
