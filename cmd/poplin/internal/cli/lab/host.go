//go:build linux

package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
)

// labError gives an error its exit code, and prints the diagnostics of invalid
// documents.
func labError(cmd *cobra.Command, err error) error {
	if invalid, ok := errors.AsType[*api.InvalidError](err); ok {
		schema.Diagnostics(invalid.Diagnostics).WriteText(cmd.ErrOrStderr(), false)
	}
	return exit.FromDaemon(err)
}

// newLabHostCommand returns a command for an action that changes a host.
func newLabHostCommand(name *string, action lab.Action, short string) *cobra.Command {
	return &cobra.Command{
		Use:     string(action) + " NODE",
		Short:   short,
		Example: "  poplin lab " + string(action) + " node-3",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := lab.Open(*name)
			if err == nil {
				err = client.Do(cmd.Context(), action, args[0])
			}
			return exit.With(exit.Runtime, err)
		},
	}
}

func newLabStopCommand(name *string) *cobra.Command {
	cmd := newLabHostCommand(name, lab.Stop, "Stop the daemon of a node (SIGTERM)")
	cmd.Long = `Stop the daemon of a node with SIGTERM. DNS queries and the packets of the udp
backend are queued until the daemon starts again, as during 'systemctl restart'.`
	drop := cmd.Flags().Bool("drop", false, "drop queries and packets instead of queueing them, as after 'systemctl stop'")
	stop, stopAndDrop := cmd.RunE, newLabHostCommand(name, lab.Drop, "").RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *drop {
			return stopAndDrop(cmd, args)
		}
		return stop(cmd, args)
	}
	return cmd
}

func newLabLogsCommand(name *string) *cobra.Command {
	return &cobra.Command{
		Use:     "logs NODE",
		Short:   "Print the log of a node's daemon",
		Example: "  poplin lab logs node-1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return exit.With(exit.Runtime, copyLog(cmd, *name, args[0]))
		},
	}
}

func copyLog(cmd *cobra.Command, name, node string) error {
	directory, err := lab.OpenDirectory(name)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(directory.Log(node))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("no daemon of a node %q in lab %s", node, name)
	}
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(text)) {
		if _, err := display.Printf(cmd.OutOrStdout(), "%s\n", strings.TrimSuffix(line, "\n")); err != nil {
			return err
		}
	}
	return nil
}
