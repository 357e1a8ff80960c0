package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/daemon"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall"
)

func newRestoreFirewallCommand(program cmdutil.Options) *cobra.Command {
	host := cmdutil.HostFlags{Program: program}
	c := &cobra.Command{
		Use:   "restore-firewall",
		Short: "Load the saved firewall of this host, if it is missing",
		Long: `Load the firewall that the daemon has saved for its confirmed revision, unless
the kernel has it. If the state directory has the file firewall.off, remove the
firewall instead. Also load the saved rules of the guarded links, which keep
neighbours from routing through the host. The command needs neither the daemon
nor the documents.

With systemd, poplin-firewall.service runs the command at boot, before the
network and Docker start, and after each reload of nftables.service. Without
systemd, run it at these moments yourself.`,
		Example: "  poplin restore-firewall",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			o, err := host.Options(daemon.Options{})
			if err != nil {
				return err
			}
			return exit.With(exit.Runtime, errors.Join(firewall.Restore(c.Context(), o.StateDir, o.RunDir, o.Log), daemon.RestoreGuard(o)))
		},
	}

	host.Register(c.Flags())
	return c
}
