package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/secrets"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema/lists"
)

const moveHelp = `Stop a project, and copy its data to another host. It starts there with the
commit that selects that host, and is down until then. So push that commit
first: the old host keeps serving until this command runs. Otherwise, in the
directory of your documents, the command changes the nodeName for you.

The old copy stays, and stays stopped. After an interruption, repeat the
command, or go back with "poplin project start". The data passes through this
machine, so run a large move on a node.`

func newMoveCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "move PROJECT --to NODE", Short: "Move a project with its data to another host", Long: moveHelp,
		Example: "  poplin project move shop --to beta\n  git commit -am 'Move shop to beta' && git push",
		Args:    cobra.ExactArgs(1),
	}
	to := c.Flags().String("to", "", "the `node` that gets the project")
	force := c.Flags().Bool("force", false, "move although data stays behind, or the target lacks what the project reads")
	_ = c.RegisterFlagCompletionFunc("to", completeNodes) // the flag exists
	_ = c.MarkFlagRequired("to")

	return onProject(c, "the `node` that it leaves, if several have its data", func(ctx context.Context, t *target, _ []string) error {
		if err := t.checkNode(*to); err != nil {
			return err
		}

		from, err := t.sourceFor(*to)
		if err != nil {
			return err
		}
		if t.Decrypt {
			if err := secrets.CheckReady("."); err != nil {
				return err
			}
		}

		hold := t.copyOn(from)
		hasArrived := t.copyOn(*to) == deploy.Hold{Reason: deploy.Imported, Peer: from} || len(t.host(*to).Images) > 0
		if hold.Reason != deploy.MovedAway || hold.Peer != *to || !hasArrived {
			if err := t.move(ctx, from, *to, *force); err != nil {
				return err
			}
		}
		return t.finishMove(ctx, from, *to)
	})
}

// sourceFor returns the host that a move leaves. A repeated command has the same one.
func (t *target) sourceFor(to string) (string, error) {
	isPending := t.copyOn(to).Reason == deploy.Imported || t.copyOn(to).Reason == deploy.Importing

	var candidates []string
	for _, c := range t.Copies {
		if reason := deploy.Reason(c.State); c.Peer == to && (reason == deploy.MovingAway || (reason == deploy.MovedAway && isPending)) {
			candidates = append(candidates, c.Node)
		}
	}

	// If the target runs the project, it says what is in the way of the data that a commit has left behind.
	for _, others := range [][]string{lists.Without(t.withData(), []string{to}), t.DataLeftOn, t.withData()} {
		if len(candidates) == 0 {
			candidates = others
		}
	}

	from, err := t.chooseOne(candidates, "has data of")
	if err == nil && from == to {
		return "", fmt.Errorf("%s is on %s already; `poplin status projects` shows its copies", t.Name, to)
	}
	return from, err
}

// move connects two hosts, which talk to each other. Nothing stops before the target has agreed.
func (t *target) move(ctx context.Context, from, to string, force bool) error {
	dataOut, dataIn, errData := os.Pipe()
	signalsOut, signalsIn, errSignals := os.Pipe()
	if err := cmp.Or(errData, errSignals); err != nil {
		return exit.With(exit.Runtime, err)
	}

	// Each host must see the end of the other, so this process closes its copies of the pipes early.
	start := func(order deploy.Order, in, out *os.File) (<-chan error, error) {
		defer in.Close()

		wait, err := t.start(ctx, order, remote.Streams{In: in, Out: out})
		if err != nil {
			out.Close()
			return nil, err
		}

		done := make(chan error, 1)
		go func() {
			defer out.Close()
			done <- wait()
		}()
		return done, nil
	}

	received, err := start(t.order(deploy.Receive, to), dataOut, signalsIn)
	if err != nil {
		return cmp.Or(err, dataIn.Close(), signalsOut.Close())
	}

	order := t.order(deploy.Move, from)
	order.Peer = to
	order.Force = force

	// The source succeeds only after the target has confirmed its copy, so the source's result decides.
	sent, sendErr := start(order, signalsOut, dataIn)
	if sendErr == nil {
		log := t.showWait(order)
		sendErr = <-sent
		log.Stop()
	}
	receiveErr := <-received

	if sendErr == nil || ctx.Err() != nil {
		return sendErr
	}
	for _, err := range []error{sendErr, receiveErr} {
		if !errors.Is(err, syscall.EPIPE) { // that only follows from the failure of the other host
			t.report(err)
		}
	}
	return exit.With(exit.Runtime, t.describeFailedMove(ctx, from))
}

// describeFailedMove tells whether the project is down, and what to do then.
func (t *target) describeFailedMove(ctx context.Context, from string) error {
	if now, err := openCluster(ctx, t.command); err == nil {
		p, _ := now.find(t.Name.String()) // then it has no copies
		if c := lists.First(p.Copies, func(c api.ProjectCopy) bool { return c.Node == from }); c.Remedy != "" {
			return fmt.Errorf("%s on %s %s\nRemedy: %s", t.Name, from, c.What, c.Remedy)
		}
	}
	return errors.New("the move has failed; `poplin status projects` shows the state of the project")
}

// finishMove prepares the commit.
func (t *target) finishMove(ctx context.Context, from, to string) error {
	out := t.command.OutOrStdout()
	display.Printf(out, "%s has the data of %s. The copy on %s stays, and is stopped.\n", to, t.Name, from)

	change := scaffold.Move{Cluster: t.status.Cluster, Project: t.Name, From: from, To: to}
	switch {
	case t.host(to).Selected:
		display.Printf(out, "It starts on %s now; `poplin wait deployed` waits for that.\n", to)
	case change.Write(ctx, ".", out) != nil:
		display.Printf(out, "Now select %s in place of %s in the Project, commit and push: the project is down until then.\n", to, from)
		if t.Decrypt {
			display.Printf(out, "Before you commit, run `poplin secrets`, so that %s can read the passwords.\n", to)
		}
	default:
		if t.Decrypt {
			if err := (secrets.Job{Dir: "."}).Run(t.command); err != nil {
				t.report(err)
				return exit.With(exit.Runtime, errors.New("run `poplin secrets`, commit and push: the project is down until then"))
			}
		}
		display.Printf(out, "Commit and push now: the project is down until then.\n")
	}
	return nil
}

// callOff keeps all other copies from taking writes, before the source of a move starts again.
func (t *target) callOff(ctx context.Context, source string, force bool) error {
	peer := t.copyOn(source).Peer
	if !t.host(source).Selected && len(t.host(peer).Images) > 0 {
		return exit.With(exit.Runtime, fmt.Errorf("%s would run nowhere; first select %s in its Project, and push", t.Name, source))
	}

	// Once the target has used its copy, newer data may be anywhere, also on a host that does not answer.
	theirs := t.copyOn(peer)
	isUnused := theirs.Peer == source && (theirs.Reason == deploy.Imported || theirs.Reason == deploy.Importing)
	if t.copyOn(source).Reason == deploy.MovedAway && !isUnused && !force {
		return exit.With(exit.Runtime, fmt.Errorf("%s may have run on %s since the move\n"+
			"`poplin status projects` says how to bring that data back. To use the old data instead, add --force", t.Name, peer))
	}

	leaving := t.nodesWhere(func(h api.ProjectHost) bool { return !h.Selected && len(h.Images) > 0 })
	for _, node := range lists.AppendNew([]string{peer}, leaving...) {
		order := t.order(deploy.CallOff, node)
		order.Peer = source
		order.Force = force

		switch err := t.runWithText(ctx, order); {
		case !errors.Is(err, errUnreached):
			if err != nil {
				return err
			}
		case force:
			display.Printf(t.command.ErrOrStderr(), "Warning: %s was not reached, and may run the project, too\n", node)
		default:
			t.report(err)
			return exit.With(exit.Runtime, fmt.Errorf("%s may have newer data; if it is gone for good, add --force", node))
		}
	}
	return nil
}
