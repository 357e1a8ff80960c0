package plan

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
)

func NewStateCommand(program cmdutil.Options) *cobra.Command {
	host := cmdutil.HostFlags{Program: program}
	c := &cobra.Command{
		Use:   "state",
		Short: "Print the state of this host, for plan --state",
		Example: `  poplin state > node-1.json
  poplin plan --state node-1.json ~/checkout`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			var state plan.State
			log := waiting.Start(c.ErrOrStderr(), waiting.ForDaemon)
			err := api.NewClient(host.RunDir).State(c.Context(), &state)
			log.Stop()
			if exit.IsStopped(err) {
				state, err = stateWithoutDaemon(c.Context(), &host, err)
			}
			if err != nil {
				return exit.FromDaemon(err)
			}
			state.Time = time.Now().UTC().Truncate(time.Second)
			return exit.With(exit.Runtime, display.WriteJSON(c.OutOrStdout(), state))
		},
	}
	host.Register(c.Flags())
	return c
}

func readState(path string) (plan.State, error) {
	var state plan.State
	text, err := cmdutil.ReadText(path)
	if err != nil {
		return state, err
	}
	if err := json.Unmarshal(text, &state); err != nil {
		return state, fmt.Errorf("%s: %w", path, err)
	}
	if state.Kind != "State" || state.APIVersion != api.APIVersion {
		return state, fmt.Errorf("%s is not a State of %s", path, api.APIVersion)
	}
	return state, nil
}
