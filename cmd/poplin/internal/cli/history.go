package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

func newHistoryCommand() *cobra.Command {
	var output, runDir string
	c := &cobra.Command{
		Use:   "history",
		Short: "Show the last revisions of this node",
		Long: `Show the last ten revisions that reached this node, the newest first: when they
arrived, what became of them, and which documents they changed.

To undo a revision, revert its commit.`,
		Example: "  poplin history\n  poplin history -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			log := awaitDaemon(c)
			h, err := api.NewClient(runDir).History(c.Context())
			log.Stop()
			switch {
			case err != nil:
				return exit.FromDaemon(err)
			case output == "json":
				return exit.With(exit.Runtime, display.WriteJSON(c.OutOrStdout(), h))
			}

			writeHistory(c.OutOrStdout(), h)
			return nil
		},
	}
	cmdutil.OutputFlag(c, &output)
	c.Flags().StringVar(&runDir, "run-dir", cmdutil.DefaultRunDir, cmdutil.RunDirUsage)
	return c
}

func writeHistory(w io.Writer, h api.History) {
	if len(h.Revisions) == 0 {
		fmt.Fprintln(w, "No revision has reached this node yet.")
	}

	for _, e := range h.Revisions {
		outcome := strings.ReplaceAll(string(e.Outcome), "-", " ")
		if e.Outcome == api.OutcomeProbation {
			outcome = "on probation"
		}
		if e.Reason != "" {
			outcome += ": " + e.Reason
		}
		display.Printf(w, "%s  %s  %s\n", e.Time.Local().Format(time.DateTime), e.Revision, outcome)
		if subject := h.Subjects[e.Revision]; subject != "" {
			display.Printf(w, "    commit: %s\n", subject)
		}

		for _, change := range e.Changes {
			names := strings.Join(change.Names, ", ")
			if more := change.Count - len(change.Names); more > 0 {
				names += fmt.Sprintf(" and %d more", more)
			}
			display.Printf(w, "    %s %s %s\n", change.Action, change.Kind, names)
		}
	}
}
