//go:build !linux

package plan

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
)

func stateWithoutDaemon(_ context.Context, _ *cmdutil.HostFlags, unreachable error) (plan.State, error) {
	return plan.State{}, unreachable
}

func (*planCommand) planWithoutDaemon(*cobra.Command, *api.Tree, error) (api.Plan, error) {
	return api.Plan{}, cmdutil.ErrNeedsLinux("a plan for this machine", "add --host [USER@]HOST, or use `poplin plan --base origin/main DIR`")
}

// planOffline needs the daemon's code, whose nftables library compiles only for Linux.
func planOffline(plan.State, api.Tree, string) (api.Plan, error) {
	return api.Plan{}, cmdutil.ErrNeedsLinux("plan --state", "use --base without it, or "+cmdutil.RunOnHost)
}
