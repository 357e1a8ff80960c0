package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/daemon"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plugin"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/nodekeys"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/dropin"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/schema/lists"
)

// runPlugin answers a container engine, and reports whether one has called.
func runPlugin(version string) bool { return plugin.Run(version) }

func newCleanupCommand(program cmdutil.Options) *cobra.Command {
	host := cmdutil.HostFlags{Program: program}
	var yes, sysctls, list bool
	c := &cobra.Command{
		Use:   "cleanup",
		Short: "Remove poplin's network and state from this host",
		Long: `Remove poplin's network and state from this host: links, the network
namespaces of pods, routes, nftables tables, and its files in the state and
runtime directories, including the node's WireGuard key. Stop the daemon first.
This also opens all ports that spec.firewall has closed.

Cleanup leaves:
  - Docker's network poplin; remove it with 'docker network rm poplin'
  - the routes that poplin added in Docker's containers, until they restart
  - the documents, keys and settings in /etc/poplin
  - /var/lib/poplin-sync, /var/lib/poplin-ingress and /var/lib/poplin-notify
  - the containers and processes in pods, which lose the cluster's network and
    DNS; it names them first
  - the drop-ins of systemd units in pods; it stops these units, and names them

Sysctls are restored, except those that another program has changed since. Those
for IP forwarding, accept_ra and the sizes of the neighbour and conntrack tables
stay as they are, because other software may need them. To restore them as well,
use --restore-sysctls, now or in a later cleanup.`,
		Example: "  systemctl stop poplin && poplin cleanup --yes",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			o, err := host.Options(daemon.Options{})
			if err != nil {
				return err
			}
			if list {
				return listRunningPods(c, o)
			}
			if _, err := api.NewClient(o.RunDir).Status(c.Context()); err == nil || errors.Is(err, api.ErrNoAnswer) {
				return exit.With(exit.Runtime, fmt.Errorf("the daemon is running: stop it first"))
			}
			if firewall.IsEnforced(o.StateDir, o.RunDir) {
				fmt.Fprintln(c.ErrOrStderr(), "Warning: removing the firewall opens all ports of this host, also those of containers.")
			}
			warnOfRunningPods(c, o)
			if !yes && !cmdutil.Confirmed(c, "Remove the pods, links, routes and nftables tables that poplin created on this host?") {
				return exit.With(exit.Runtime, fmt.Errorf("nothing was removed"))
			}
			if err := stopUnits(c.Context(), o.RunDir); err != nil {
				display.Printf(c.ErrOrStderr(), "Warning: cannot stop all units in pods: %v\n", err)
			}
			return exit.With(exit.Runtime, daemon.Cleanup(c.Context(), o, sysctls))
		},
	}
	host.Register(c.Flags())
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	c.Flags().BoolVar(&list, "list-running", false, "only list the containers and processes that run in pods; remove nothing")
	c.Flags().BoolVar(&sysctls, "restore-sysctls", false,
		"also restore IP forwarding, accept_ra and the sizes of the neighbour and conntrack tables")
	return c
}

func listRunningPods(c *cobra.Command, o daemon.Options) error {
	units, running, err := findRunning(c.Context(), o)
	for _, u := range lists.Filter(units, func(u dropin.Entry) bool { return u.IsUp }) {
		display.Printf(c.OutOrStdout(), "%s\n", describeUnit(u))
	}
	for _, line := range running {
		display.Printf(c.OutOrStdout(), "%s\n", line)
	}
	return exit.With(exit.Runtime, err)
}

// findRunning returns the systemd units that are in pods, and describes the other processes and the containers.
func findRunning(ctx context.Context, o daemon.Options) (units []dropin.Entry, others []string, err error) {
	if systemd.Serves(o.RunDir) {
		err = systemd.With(ctx, func(ctx context.Context, m systemd.Manager) (err error) {
			units, err = dropin.List(ctx, m)
			return err
		})
	}

	others, othersErr := daemon.RunningPods(ctx, o, lists.Map(units, func(u dropin.Entry) string { return u.Unit })...)
	return units, others, errors.Join(err, othersErr)
}

// stopUnits stops the systemd units in pods, while their commands still find the network and the files of those.
func stopUnits(ctx context.Context, runDir string) error {
	if !systemd.Serves(runDir) {
		return nil
	}

	m, err := systemd.Connect(ctx)
	if err != nil {
		return err
	}
	defer m.Close()

	return m.SuspendAll(ctx)
}

func describeUnit(u dropin.Entry) string {
	return fmt.Sprintf("unit %s in the pod %s (%s)", u.Unit, u.Pod, u.File)
}

// unitsAdvice is complete without the manual and without poplin, like runningPodsAdvice.
const unitsAdvice = `Their data stays. To run one in the network of the host, where no NetworkPolicy protects it,
delete the named file if it is poplin-pod.conf, or else its lines that name the pod.
Then run 'systemctl daemon-reload', and start the unit.
`

// runningPodsAdvice is complete without the manual, which a purge has removed by then.
const runningPodsAdvice = `They are not stopped, and their data stays. Stop those that you no longer need.
To keep a container, create it again without Poplin's network and DNS server. For a compose project, remove both from
its files if they are there, and run 'docker compose -p NAME up -d' in its directory, which is /srv/poplin/NAME for a Project.
That publishes the ports of its compose file, without the HTTPS and the passwords of Poplin's proxy.
`

// warnOfRunningPods names what a cleanup leaves without a network. A failure to find that out does not prevent the cleanup.
func warnOfRunningPods(c *cobra.Command, o daemon.Options) {
	out := c.ErrOrStderr()

	units, running, err := findRunning(c.Context(), o)
	if err != nil {
		display.Printf(out, "Warning: cannot list all containers that lose the cluster's network and DNS: %v\n", err)
	}

	if len(units) > 0 {
		fmt.Fprintln(out, "Warning: these stop, and cannot start without their pods:")
		for _, u := range units {
			display.Printf(out, "  %s\n", describeUnit(u))
		}
		display.Printf(out, unitsAdvice)
	}
	if len(running) == 0 {
		return
	}

	fmt.Fprintln(out, "Warning: these keep running, but lose the cluster's network and DNS:")
	for _, line := range running {
		display.Printf(out, "  %s\n", line)
	}
	display.Printf(out, runningPodsAdvice)
}

// checkRekey returns an error if a new key would cut nodes off from the source of the documents.
func checkRekey(s api.Status) error {
	if s.Sync == nil {
		return nil
	}

	config, _ := nodekeys.ReadDocuments(s.Source.Path, cmdutil.DefaultStateDir) // status has the errors
	if config == nil {
		return errors.New("nothing was changed, because the documents cannot be read; see `poplin status`, or use --force")
	}

	if err := nodekeys.CheckRekey(config, s.Source.Path); err != nil {
		return fmt.Errorf("nothing was changed, because %w; first point `poplin sync setup` on all nodes to a copy of the repository "+
			"outside of the cluster, or use --force if all reach it without the overlay", err)
	}
	return nil
}
