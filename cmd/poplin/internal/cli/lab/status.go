//go:build linux

package lab

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/status"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/text"
)

func newLabStatusCommand(name *string) *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show the status of all nodes",
		Example: "  poplin lab status\n  poplin lab status -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := lab.Open(*name)
			if err != nil {
				return exit.With(exit.Runtime, err)
			}
			hosts, err := client.Hosts(cmd.Context())
			if err != nil {
				return exit.With(exit.Runtime, err)
			}
			if output == "json" {
				return exit.With(exit.Runtime, labStatusJSON(cmd, client, hosts))
			}
			return exit.With(exit.Runtime, labStatusText(cmd, client, hosts))
		},
	}
	cmdutil.OutputFlag(cmd, &output)
	return cmd
}

// labStatusJSON prints a list of the nodes' Status documents. A node that does
// not answer has a document with the error as its only problem.
func labStatusJSON(cmd *cobra.Command, client *lab.Client, hosts []lab.HostInfo) error {
	list := []api.Status{}
	for _, h := range hosts {
		if len(h.Daemon) == 0 {
			continue
		}
		status, err := client.Status(cmd.Context(), h)
		if err != nil {
			status = api.Status{APIVersion: api.APIVersion, Kind: "Status", Node: h.Name, Problems: []record.Problem{
				record.Problem{
					Code: "daemon-unreachable", Subject: "host",
					What: fmt.Sprintf("daemon %s: %v", h.DaemonState, err), Remedy: text.Command("poplin lab start -- %s", h.Name),
				}.WithSeverity(),
			}}
		}
		list = append(list, status)
	}
	return display.WriteJSON(cmd.OutOrStdout(), list)
}

// labStatusText prints what `poplin status` prints on each node.
func labStatusText(cmd *cobra.Command, client *lab.Client, hosts []lab.HostInfo) error {
	for i, h := range hosts {
		if i > 0 {
			fmt.Fprintln(cmd.OutOrStdout())
		}
		if err := labHostText(cmd, client, h); err != nil {
			return err
		}
	}
	return nil
}

func labHostText(cmd *cobra.Command, client *lab.Client, h lab.HostInfo) error {
	out := cmd.OutOrStdout()
	if h.Cut {
		display.Printf(out, "%s is disconnected from the other hosts\n", h.Name)
	}
	if len(h.Daemon) == 0 {
		_, err := display.Printf(out, "%s (%s) has no daemon\n", h.Name, display.JoinText(h.Addresses))
		return err
	}
	s, err := client.Status(cmd.Context(), h)
	if err != nil {
		_, err = display.Printf(out, "%s: daemon %s: %v\n", h.Name, h.DaemonState, err)
		return err
	}
	return status.Write(out, s, "", time.Now())
}
