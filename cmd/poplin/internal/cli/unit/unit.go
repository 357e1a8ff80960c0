// Package unit implements `poplin unit`, and the hidden commands below it that systemd runs.
package unit

import (
	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
)

const addHelp = `Put a service or a socket of systemd into a pod, with a drop-in in
/etc/systemd/system/UNIT.d. It then has the pod's network and DNS, stops when
the pod goes, and starts when the pod returns. Before it stops, the pod is
drained. Sockets that listen for the service on the network move with it.

A unit that runs is restarted, and no other is started or enabled. If the pod
is not on this node yet, the unit stays stopped until it is. If the restart
fails, the step is undone.

For a template, all instances move, and %i in the name of the pod stands for
the instance. %l stands for the host's name.

The first word of the output is "changed" or "unchanged".`

const removeHelp = `Take a unit out of its pod. If it runs or waits for its pod, it is started in
the network of the host, where no NetworkPolicy protects it.

The first word of the output is "changed" or "unchanged".`

// NewCommand returns `poplin unit`.
func NewCommand(program cmdutil.Options) *cobra.Command {
	c := &cobra.Command{
		Use:     "unit",
		Short:   "Put systemd units into pods",
		Long:    "Put the systemd units of this host into pods, or take them out. That needs root.",
		Example: "  poplin unit add postgresql@17-main default/db",
		Args:    cobra.NoArgs,
	}

	c.AddCommand(
		&cobra.Command{
			Use:   "add UNIT [NAMESPACE/]POD",
			Short: "Put a unit into a pod",
			Long:  addHelp,
			Example: `  poplin unit add postgresql@17-main default/db
  poplin unit add worker@ 'worker-%i'`,
			Args: cobra.ExactArgs(2),
			RunE: add,
		},
		&cobra.Command{
			Use:     "remove UNIT",
			Short:   "Take a unit out of its pod",
			Long:    removeHelp,
			Example: "  poplin unit remove postgresql@17-main",
			Args:    cobra.ExactArgs(1),
			RunE:    remove,
		},
		&cobra.Command{
			Use:     "list",
			Short:   "List the units that are in pods",
			Long:    "List the units that are in pods, with the file that puts each one there.",
			Example: "  poplin unit list",
			Args:    cobra.NoArgs,
			RunE:    list,
		},
	)

	cmdutil.Forwarded(c, program)
	c.AddCommand(hooks()...)
	return c
}
