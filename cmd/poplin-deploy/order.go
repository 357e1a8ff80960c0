package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/console"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/transfer"
)

// newOrderCommand returns this host's part of `poplin project`. Its messages are for the user of that command.
func newOrderCommand(o *options) *cobra.Command {
	return &cobra.Command{
		Use: deploy.OrderCommand + " JSON", Short: "Work for poplin project", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			// A connection that breaks must not leave a project paused.
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
			ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGHUP)
			defer stop()

			order, err := deploy.DecodeOrder(args[0])
			if err == nil {
				note := func(text string) { fmt.Fprintf(c.ErrOrStderr(), "%s: %s\n", order.Node, text) }
				err = o.carryOut(ctx, order, transfer.Streams{In: c.InOrStdin(), Out: c.OutOrStdout(), Note: note})
			}
			return reportFailure(c.ErrOrStderr(), order, err)
		},
	}
}

func reportFailure(out io.Writer, order deploy.Order, err error) error {
	if err == nil {
		return nil
	}

	if !errors.Is(err, transfer.ErrPeerGone) && !errors.Is(err, syscall.EPIPE) {
		fmt.Fprintf(out, "poplin: %s: %v\n", order.Node, err)
	}
	if failure, ok := errors.AsType[deploy.Error](err); ok && failure.Remedy != "" {
		fmt.Fprintf(out, "  Remedy: %s\n", failure.Remedy)
	}

	if order.Verb == deploy.Exec {
		return exitCode(deploy.ExitExecFailed)
	}
	return exitCode(deploy.ExitFailed)
}

func (o *options) carryOut(ctx context.Context, order deploy.Order, s transfer.Streams) error {
	if os.Geteuid() != 0 {
		return errOnlyRoot
	}

	engine := docker.NewClient()
	host := &project.Host{Log: slog.New(slog.DiscardHandler), StateDir: o.stateDir, ProjectsDir: deploy.ProjectsDir}
	apply := func(r state.Request) error {
		return o.apply(ctx, order.Project.String(), r, applyOutput{out: s.Out, label: order.Node})
	}

	switch order.Verb {
	case deploy.Logs:
		return console.Logs(ctx, engine, order, s.Out)
	case deploy.Exec:
		code, err := console.Exec(ctx, engine, order, console.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr})
		if err == nil {
			os.Exit(code) // reportFailure would replace the code of the command
		}
		return err

	case deploy.Apply, deploy.Adopt, deploy.Restart:
		r := state.Request{Pull: order.Pull, Keep: order.Keep, Adopt: order.Verb == deploy.Adopt, Service: order.Service}
		r.Restart = order.Verb == deploy.Restart || order.Service != ""
		r.Env = !r.Restart
		if err := host.CheckRestart(order.ComposeName, order.Service); r.Restart && err != nil {
			return err
		}
		return apply(r)
	}

	if order.Verb == deploy.Export {
		feed, _ := o.readFeed(ctx) // without it, the export accepts fewer gaps
		order.Without = append(order.Without, cmp.Or(feed, new(deploy.Feed)).SkipExport[order.ComposeName]...)
	}

	hasLeft := hold.In(o.stateDir).Read(order.ComposeName).Reason.HasLeft()
	if err := o.transfers(host).Run(ctx, order, s); err != nil || order.Verb != deploy.Start {
		return err
	}

	if !order.IsSelected {
		s.Note("the project starts here when its Project selects this host")
		return nil
	}
	return apply(state.Request{Resume: hasLeft, Empty: order.Force && !hasLeft})
}

func (o *options) transfers(host *project.Host) *transfer.Host {
	return &transfer.Host{
		Docker: docker.NewClient(), Projects: host, Holds: hold.In(host.StateDir), StallTimeout: time.Minute,
		CheckDeployer: func(ctx context.Context) error {
			_, err := o.readReport(ctx)
			return err
		},
	}
}
