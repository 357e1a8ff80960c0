//go:build linux

package lab

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

func newLabUpCommand(name *string) *cobra.Command {
	var o lab.Options
	var timeout time.Duration
	var withPage bool
	cmd := &cobra.Command{
		Use:   "up DIR",
		Short: "Start a lab",
		Long: `Start a lab, and wait until all nodes are in sync. The nodes are those of the
Node documents in DIR. If there are none, they are named node-1, node-2 and so
on.

The nodes follow DIR itself, so you can edit the documents while the lab runs.
Without --detach, the command prints changes of the nodes' status until Ctrl-C,
and then removes the lab. With node keys, a mesh or clients, the nodes follow a
copy of DIR, in which their own keys replace those of the Node documents.

With spec.overlay.mesh, a node without a public address is behind a NAT router.
Nodes with the same label topology.kubernetes.io/zone share one, which is the
host ZONE-router.

The lab starts a test server on each containerPort of the pods, and the
program poplin-ingress in the proxy pods of ingress classes. Exec readiness
probes run as the user who starts the lab.`,
		Example: "  poplin lab up --ui examples/quickstart\n  poplin lab up --detach --nodes 5 --backend host-gw DIR",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.Name = *name
			if len(args) == 1 {
				o.Tree = args[0]
			} else if !o.NoDaemon {
				return errors.New("usage: poplin lab up DIR")
			}
			return labError(cmd, up(cmd, o, timeout, withPage))
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&o.Count, "nodes", 3, "number of nodes; has no effect if there are Node documents")
	flags.Var(cmdutil.OptionalChoice(&o.Backend, "udp", "vxlan", "host-gw", "wireguard", "none"), "backend",
		"overlay backend: udp, vxlan, host-gw, wireguard or none (default: the backend of the Cluster document); the nodes then use a copy of DIR, and ignore later edits")
	flags.BoolVar(&o.Detached, "detach", false, "return when the nodes are in sync, and keep the lab running")
	flags.BoolVar(&withPage, "ui", false, "serve the web page of the first node, and print its address")
	flags.StringToStringVar(&o.Trees, "tree", nil, "another directory of documents for one node, as NODE=DIR")
	flags.BoolVar(&o.NoServers, "no-servers", false, "do not start the test servers")
	flags.DurationVar(&timeout, "timeout", time.Minute, "maximum time until all nodes are in sync; above 30 nodes, the default is 2s for each")
	flags.BoolVar(&o.NoDaemon, "no-daemon", false, "hosts and underlay only")
	_ = flags.MarkHidden("no-daemon") // fails for unknown names only
	return cmd
}

// defaultLabTimeout gives a large lab more time, because its daemons share the processors.
func defaultLabTimeout(spec *lab.Lab) time.Duration {
	var sum time.Duration
	for _, h := range spec.Hosts {
		if len(h.Daemon) > 0 {
			sum += 2 * time.Second
		}
	}
	return max(sum, time.Minute)
}

// up starts a lab and waits until it is in sync. Without --detach it then
// prints changes until Ctrl-C, and removes the lab.
func up(cmd *cobra.Command, o lab.Options, timeout time.Duration, withPage bool) error {
	started := time.Now()
	spec, config, err := lab.Plan(o)
	if err != nil {
		return err
	}
	if !cmd.Flags().Changed("timeout") {
		timeout = defaultLabTimeout(spec)
	}

	launched, err := lab.Launch(cmd.Context(), spec)
	if err != nil {
		return err
	}
	defer launched.Close()
	w, err := newLabWatcher(cmd.Context(), o, started)
	if err != nil {
		return err
	}

	reasons := waiting.Start(cmd.ErrOrStderr(), "Waiting for the nodes")
	err = w.waitInSync(cmd.Context(), launched.Done(), timeout, reasons)
	reasons.Stop()

	if !errors.Is(err, context.Canceled) {
		err = errors.Join(err, writeLab(cmd.OutOrStdout(), w))
		writeLabHints(cmd.OutOrStdout(), o, w.hosts, config)
		if withPage {
			err = errors.Join(err, startLabPage(o.Name, cmd.OutOrStdout()))
		}
		if o.Detached {
			return err
		}
		if err != nil {
			display.PrintError(cmd.ErrOrStderr(), err.Error())
		}
		err = w.follow(cmd.Context(), launched.Done(), cmd.OutOrStdout())
	}
	if errors.Is(err, context.Canceled) {
		err = nil // Ctrl-C is the normal end
	}
	_, downErr := lab.Down(o.Name)
	return errors.Join(err, downErr)
}
