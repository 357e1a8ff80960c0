package cli

import (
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
	running, err := daemon.RunningPods(c.Context(), o)
	for _, line := range running {
		display.Printf(c.OutOrStdout(), "%s\n", line)
	}
	return exit.With(exit.Runtime, err)
}

// runningPodsAdvice is complete without the manual, which a purge has removed by then.
const runningPodsAdvice = `They are not stopped, and their data stays. Stop those that you no longer need.
To keep a container, create it again without Poplin's network and DNS server. For a compose project, remove both from
its files if they are there, and run 'docker compose -p NAME up -d' in its directory, which is /srv/poplin/NAME for a Project.
That publishes the ports of its compose file, without the HTTPS and the passwords of Poplin's proxy.
`

// warnOfRunningPods names what a cleanup leaves without a network. A failure to find that out does not prevent the cleanup.
func warnOfRunningPods(c *cobra.Command, o daemon.Options) {
	out := c.ErrOrStderr()

	running, err := daemon.RunningPods(c.Context(), o)
	if err != nil {
		display.Printf(out, "Warning: cannot list all containers that lose the cluster's network and DNS: %v\n", err)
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
