//go:build !linux

package setup

import (
	"context"
	"io"
	"net/netip"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
)

func NewRemoteCommand(cmdutil.Options) *cobra.Command { return cmdutil.NewLinuxCommand("remote") }

func newSyncRunCommand() *cobra.Command { return cmdutil.NewLinuxCommand("run") }

func newSyncPurgeCommand() *cobra.Command { return cmdutil.NewLinuxCommand("purge") }

// readHostFacts warns that there is no host to read.
func readHostFacts(warnings io.Writer, _ bool) hostfit.Facts {
	display.Printf(warnings, "Warning: this machine is no Linux host, so the ranges avoid only the addresses in --node\n")
	display.Printf(warnings, "  Remedy: if your hosts use a part of podCIDRs or serviceCIDRs, change those in cluster.yaml\n")
	return hostfit.Facts{}
}

func (*enrollFlags) runHere(*cobra.Command) error {
	return cmdutil.ErrNeedsLinux("enroll", cmdutil.UseHostFlag)
}

func checkFetched(context.Context, string) error {
	return cmdutil.ErrNeedsLinux("sync setup", cmdutil.UseHostFlag)
}

func defaultAddresses(context.Context, string) ([]netip.Addr, error) {
	return nil, cmdutil.ErrNeedsLinux("init --mesh", cmdutil.RunOnHost)
}

func inspectFirewall(context.Context, *schema.Config, string, hostfit.Facts) access.Needs {
	return access.Uninspected("init does not run there")
}

func enrollRelay(*schema.Config, string, string, string) (schema.File, error) {
	return schema.File{}, cmdutil.ErrNeedsLinux("init --mesh", cmdutil.RunOnHost)
}
