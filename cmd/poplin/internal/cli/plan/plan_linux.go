package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/daemon"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/schema/source"
)

// stateWithoutDaemon reads the kernel and the state directory. unreachable is the error of the daemon's socket.
func stateWithoutDaemon(ctx context.Context, f *cmdutil.HostFlags, unreachable error) (plan.State, error) {
	o, err := f.Options(daemon.Options{})
	if err != nil {
		return plan.State{}, err
	}

	state, err := daemon.StateLocal(ctx, o, f.ConfigDir)
	return state, exit.FromLocal(err, unreachable)
}

// planOffline plans for a saved state.
func planOffline(state plan.State, tree api.Tree, node string) (api.Plan, error) {
	return daemon.PlanOffline(state, tree, node)
}

// planWithoutDaemon plans from the kernel and the state directory. unreachable is the error of the daemon's socket.
func (p *planCommand) planWithoutDaemon(c *cobra.Command, tree *api.Tree, unreachable error) (api.Plan, error) {
	o, err := p.host.Options(daemon.Options{})
	if err != nil {
		return api.Plan{}, err
	}

	var read source.Tree
	if tree == nil {
		if _, err := os.Stat(p.host.ConfigDir); errors.Is(err, fs.ErrNotExist) {
			return api.Plan{}, fmt.Errorf("no daemon runs here, and %s does not exist\n%s", p.host.ConfigDir, elsewhere)
		}

		if read, err = cmdutil.ReadSource(c, p.host.ConfigDir); err != nil {
			return api.Plan{}, err
		}
		tree = new(cmdutil.WithoutWarnings(c, read))
	}

	// A node that the documents remove has a revision, and keeps its plan. Other users may be unable to read that.
	plan, err := daemon.PlanLocal(c.Context(), o, *tree)
	if entries, dirErr := os.ReadDir(o.StateDir); plan.From == "" && (err == nil || len(entries) == 0 && !os.IsPermission(dirErr)) {
		err = cmp.Or(p.checkIsNode(o.Node, *tree), err)
	}
	plan.Errors = slices.Concat(plan.Errors, read.Unsafe)
	return plan, exit.FromLocal(err, unreachable)
}
