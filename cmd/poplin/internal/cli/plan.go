package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/daemon"
	"github.com/poplin-net/poplin/schema"
)

func newPlanCommand(program Options) *cobra.Command {
	host := hostFlags{program: program}
	var output, stateFile string
	var verbose, code bool
	c := &cobra.Command{
		Use:     "plan [DIR]",
		Aliases: []string{"diff"},
		Short:   "Show what the documents would change",
		Long: `Show what would change if all nodes followed the documents in DIR: first the
consequences for the cluster, then the changes on this host. Nothing is changed.

Without DIR, the documents are those in the directory of the daemon. If the
daemon is not running, the kernel and the state directory are read directly.
With --state, the plan is for the host on which 'poplin state' wrote that file.
` + stdinUsage + `

Each change on this host has a cause:
  config      the documents changed
  membership  another node or a subnet changed
  health      a pod became ready or unready
  host        an interface or address of this host changed
  drift       another program changed an object
  start       the daemon has just started

The exit code is 1 if anything would change, and 3 if nodes would reject the
documents.`,
		Example: `  poplin plan
  poplin plan ~/checkout -v
  poplin plan --state node-2.json ~/checkout     # for another host`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			dir := ""
			if len(args) == 1 {
				dir = args[0]
			}
			node := ""
			if c.Flags().Changed("node") {
				node = host.Node
			}
			plan, err := makePlan(c, &host, dir, stateFile, node)
			if err != nil {
				return planError(c.OutOrStdout(), err)
			}
			if output == "json" {
				err = writeJSON(c.OutOrStdout(), plan)
			} else {
				err = writePlan(c.OutOrStdout(), plan, verbose)
			}
			if err == nil && code && !plan.InSync() {
				return exitSilently(exitDifferences)
			}
			return withCode(exitRuntime, err)
		},
	}
	host.register(c.Flags())
	outputFlag(c, &output)
	c.Flags().StringVar(&stateFile, "state", "", "plan for the host whose state is in this file (written by 'poplin state')")
	c.Flags().BoolVarP(&verbose, "verbose", "v", false, "list every consequence and object")
	c.Flags().BoolVar(&code, "exit-code", true, "exit with code 1 if there are changes")
	return c
}

// makePlan plans from the state file, else by the daemon, else locally.
func makePlan(c *cobra.Command, host *hostFlags, dir, stateFile, node string) (api.Plan, error) {
	if stateFile != "" {
		state, err := readState(stateFile)
		if err != nil {
			return api.Plan{}, err
		}
		tree, err := readTree(c, cmp.Or(dir, host.ConfigDir))
		if err != nil {
			return api.Plan{}, err
		}
		return daemon.PlanOffline(state, tree, node)
	}
	var tree *api.Tree
	if dir != "" {
		read, err := readTree(c, dir)
		if err != nil {
			return api.Plan{}, err
		}
		tree = &read
	}
	plan, err := api.NewClient(host.RunDir).Plan(c.Context(), tree)
	if !errors.Is(err, api.ErrUnreachable) {
		return plan, err
	}
	o, err := host.options()
	if err != nil {
		return api.Plan{}, err
	}
	if tree == nil {
		read, err := readTree(c, host.ConfigDir)
		if err != nil {
			return api.Plan{}, err
		}
		tree = &read
	}
	return daemon.PlanLocal(c.Context(), o, *tree)
}

// planError prints the diagnostics of invalid documents.
func planError(w io.Writer, err error) error {
	var invalid *api.InvalidError
	if !errors.As(err, &invalid) {
		return daemonError(err)
	}
	schema.Diagnostics(invalid.Diagnostics).WriteText(w, false)
	return withCode(exitInvalid, fmt.Errorf("refused: nodes would reject these documents"))
}
