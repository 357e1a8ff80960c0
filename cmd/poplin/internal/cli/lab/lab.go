//go:build linux

// Package lab implements `poplin lab`.
package lab

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

func NewCommand() *cobra.Command {
	name := lab.DefaultName
	cmd := &cobra.Command{
		Use:   "lab",
		Short: "Run a test cluster in network namespaces",
		Long: `Run a test cluster on this machine. Each node consists of namespaces with their
own network, /run and /var/lib, and runs the real daemon. All nodes follow the
same directory. They share a network with a host named client, which is outside
of the cluster. The network of this machine is not changed.

The lab needs root, or user namespaces.`,
		Example: "  poplin lab up examples/quickstart\n  poplin lab exec node-1 -- poplin status\n  poplin lab down",
		Args:    cobra.NoArgs,
		PersistentPreRunE: func(c *cobra.Command, _ []string) error {
			os.Unsetenv(remote.Variable) // commands in the lab ask its nodes
			return cmdutil.FlagsFromEnvironment(c.Flags())
		},
	}
	cmd.PersistentFlags().StringVar(&name, "name", name, "name of the lab")
	cmd.AddCommand(
		newLabUpCommand(&name),
		newLabExecCommand(&name),
		newLabStatusCommand(&name),
		newLabUICommand(&name),
		newLabLogsCommand(&name),
		newLabStopCommand(&name),
		newLabHostCommand(&name, lab.Kill, "Kill the daemon of a node (SIGKILL)"),
		newLabHostCommand(&name, lab.Start, "Start the daemon of a node"),
		newLabHostCommand(&name, lab.Cut, "Disconnect a node from the other hosts"),
		newLabHostCommand(&name, lab.Reconnect, "Reconnect a node to the other hosts"),
		newLabDownCommand(&name),
		newLabKeeperCommand(),
		newLabInitCommand(),
	)
	return cmd
}

func newLabDownCommand(name *string) *cobra.Command {
	return &cobra.Command{
		Use:     "down",
		Short:   "Remove a lab",
		Example: "  poplin lab down --name lab",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			removed, err := lab.Down(*name)
			if err != nil {
				return exit.With(exit.Runtime, err)
			}
			if !removed {
				display.Printf(cmd.ErrOrStderr(), "lab %s: nothing to remove\n", *name)
			}
			return nil
		},
	}
}

// newLabKeeperCommand returns the keeper's command; see lab.RunKeeper.
func newLabKeeperCommand() *cobra.Command {
	return &cobra.Command{
		Use: "keeper", Hidden: true, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return exit.With(exit.Runtime, lab.RunKeeper(cmd.Context(), slog.New(slog.NewTextHandler(os.Stderr, nil))))
		},
	}
}

// newLabInitCommand returns the command of hosts' process 1; see lab.RunInit.
func newLabInitCommand() *cobra.Command {
	return &cobra.Command{
		Use: "first", Hidden: true, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return exit.With(exit.Runtime, lab.RunInit(slog.New(slog.NewTextHandler(os.Stderr, nil))))
		},
	}
}

func newLabExecCommand(name *string) *cobra.Command {
	var pod string
	cmd := &cobra.Command{
		Use:                   "exec NODE [--pod [NAMESPACE/]NAME] [flags] -- COMMAND [ARG]...",
		DisableFlagsInUseLine: true,
		Short:                 "Run a command on a host or in a pod of the lab",
		Long: `Run a command on a host of the lab (a node, or client), or in a pod of the host.

The exit code is that of the command, or:
  125  exec itself failed
  126  the command cannot be executed
  127  the command was not found`,
		Example: "  poplin lab exec node-1 -- ip route\n  poplin lab exec node-1 --pod default/web-1 -- curl -s http://web/",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
				return exit.With(exit.Exec, errors.New("usage: poplin lab "+cmd.Use))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			signals := make(chan os.Signal, 8)
			signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
				syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH)
			client, err := lab.Open(*name)
			if err != nil {
				return exit.With(exit.Exec, err)
			}
			dir, err := os.Getwd()
			if err != nil {
				dir = "/"
			}
			// An interrupt must not cancel Exec: the command in the lab handles the signal,
			// and Exec returns its exit code.
			request := lab.Request{Host: args[0], Pod: pod, Args: args[1:], Env: os.Environ(), Dir: dir}
			code, err := client.Exec(context.WithoutCancel(cmd.Context()), request, lab.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}, signals)
			if err != nil {
				return exit.With(exit.Exec, err)
			}
			if code != 0 {
				return exit.Silently(code)
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&pod, "pod", "", "run the command in this pod of the host")
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return exit.With(exit.Exec, err) })
	return cmd
}
