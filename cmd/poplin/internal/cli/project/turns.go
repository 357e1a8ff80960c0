package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

const (
	restartHelp = `Replace the containers of a project, or of one service and of the servers that
depend on it. Volumes stay; other files in the containers are lost.

Like a deployment, this drains one host after the other, and ends at the first
that fails. It also applies what was edited in the env files.`

	applyHelp = `Deploy a project again with its hosts' env files, and wait for the outcome.

It replaces the containers that have changed, have failed or are missing, and
those of SERVICE. The hosts take turns; the first that fails ends the command.`

	adoptHelp = `Take over a compose project that runs from another directory, and deploy it.

Commit its Project first. The directory moves below /srv/poplin with its data,
and a link stays in its place. Volumes and images stay the same.`

	stopHelp = `Drain and stop the containers of a project. They stay, with all their files.

No commit and no reboot starts it again, only "poplin project start".`

	startHelp = `Start a project that "stop", "move" or "purge" has left stopped.

For the source of a move, this first calls the move off on its target. If the
target has run the project since, or cannot be reached, that needs --force: the
project goes on with its old data, and the target is stopped if possible.

Otherwise --force starts a project whose data is missing or elsewhere.`

	onlyNodeUsage = "only this `node`"
)

func newRestartCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "restart PROJECT [SERVICE]", Short: "Replace the containers of a project, host by host", Long: restartHelp,
		Example: "  poplin project restart shop web", Args: cobra.RangeArgs(1, 2),
	}
	return onProject(c, onlyNodeUsage, func(ctx context.Context, t *target, args []string) error {
		return t.inTurns(ctx, deploy.Restart, func(o *deploy.Order) { o.Service = cmp.Or(args...) })
	})
}

func newApplyCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "apply PROJECT [SERVICE]", Short: "Deploy a project again, as after a change of its .env", Long: applyHelp,
		Example: "  poplin project apply shop --pull", Args: cobra.RangeArgs(1, 2),
	}
	pull := c.Flags().Bool("pull", false, "take the newest image of each tag, and build again")
	keep := c.Flags().Bool("keep", false, "keep files that a host has changed and git has deleted")

	return onProject(c, onlyNodeUsage, func(ctx context.Context, t *target, args []string) error {
		if len(args) > 0 && *pull {
			return errors.New("--pull takes the images of all services; leave out " + args[0])
		}

		return t.inTurns(ctx, deploy.Apply, func(o *deploy.Order) {
			o.Service = cmp.Or(args...)
			o.Pull = *pull
			o.Keep = *keep
		})
	})
}

func newAdoptCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "adopt PROJECT", Short: "Take over a running compose project with its data", Long: adoptHelp,
		Example: "  poplin project adopt shop", Args: cobra.ExactArgs(1),
	}
	return onProject(c, onlyNodeUsage, func(ctx context.Context, t *target, _ []string) error {
		return t.inTurns(ctx, deploy.Adopt, func(*deploy.Order) {})
	})
}

// inTurns gives the selected hosts an order, one after the other. The failed ones come first, because the others wait for them.
func (t *target) inTurns(ctx context.Context, verb deploy.Verb, edit func(*deploy.Order)) error {
	nodes, err := t.choose(slices.Concat(
		t.nodesWhere(func(h api.ProjectHost) bool { return h.Selected && h.State == api.ProjectFailed }),
		t.nodesWhere(func(h api.ProjectHost) bool { return h.Selected && h.State != api.ProjectFailed }),
	), "is selected for")
	if err != nil {
		return err
	}

	return t.onEach(nodes, func(node string) error {
		order := t.order(verb, node)
		edit(&order)
		return t.runWithText(ctx, order)
	})
}

// onEach ends at the first host that fails, but goes on past those that cannot be reached.
func (t *target) onEach(nodes []string, work func(node string) error) (failure error) {
	for i, node := range nodes {
		err := work(node)
		switch rest := nodes[i+1:]; {
		case errors.Is(err, errUnreached):
			t.report(err)
			failure = exit.Silently(exit.Runtime)
		case err != nil && len(rest) > 0:
			t.report(err)
			return exit.With(exit.Runtime, fmt.Errorf("nothing was done on %s", strings.Join(rest, ", ")))
		case err != nil:
			return err
		}
	}
	return failure
}

func newStopCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "stop PROJECT", Short: "Stop a project until further notice", Long: stopHelp,
		Example: "  poplin project stop shop", Args: cobra.ExactArgs(1),
	}

	return onProject(c, onlyNodeUsage, func(ctx context.Context, t *target, _ []string) error {
		nodes, err := t.choose(t.nodesWhere(func(api.ProjectHost) bool { return true }), "runs")
		if err != nil {
			return err
		}
		return t.onEach(nodes, func(node string) error { return t.runWithText(ctx, t.order(deploy.Stop, node)) })
	})
}

func newStartCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "start PROJECT", Short: "Start a stopped project, or go back on a move", Long: startHelp,
		Example: "  poplin project start shop --node alpha", Args: cobra.ExactArgs(1),
	}
	force := c.Flags().Bool("force", false, "start with the data from before a move, or without data that is missing")

	return onProject(c, onlyNodeUsage, func(ctx context.Context, t *target, _ []string) error {
		nodes, err := t.choose(t.nodesWhere(isSelected), "is selected for")
		if err != nil {
			return err
		}

		return t.onEach(nodes, func(node string) error {
			order := t.order(deploy.Start, node)
			order.Force = *force
			if hold := t.copyOn(node); hold.Reason.HasLeft() {
				if err := t.callOff(ctx, node, *force); err != nil {
					return err
				}
				order.Peer = hold.Peer
			}
			return t.runWithText(ctx, order)
		})
	})
}
