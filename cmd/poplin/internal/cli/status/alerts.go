package status

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/overlay/record"
)

var alertsView = display.View{
	Name: "alerts", Help: "the serious problems of the whole cluster, and who is told",
	Read: readAlerts, Interval: time.Second, CheckWith: "poplin status --check --strict",
}

func readAlerts(ctx context.Context, client *api.Client) (display.Screen, error) {
	alerts, err := client.Alerts(ctx)
	return display.NewScreen(alerts, fmt.Sprint(alerts.Alerts, alerts.Omitted, alerts.Notifiers), func(w io.Writer) error {
		writeAlerts(w, alerts)
		writeNotifiers(w, alerts.Notifiers)
		return nil
	}), err
}

// checkResult returns the result of --check. With --strict, the exit code of a node that fails by itself stays the same.
func (o statusOptions) checkResult(c *cobra.Command, client *api.Client, s api.Status) error {
	own := CheckStatus(s)
	if !o.strict {
		return own
	}

	alerts, err := client.Alerts(c.Context())
	if err != nil || len(alerts.Alerts) == 0 {
		return cmp.Or(own, err)
	}

	// The status of this node does not show the problems of the others.
	fmt.Fprintln(c.ErrOrStderr())
	writeAlerts(c.ErrOrStderr(), alerts)
	return cmp.Or(own, exit.Silently(exit.Differences))
}

func writeAlerts(w io.Writer, alerts api.Alerts) {
	if len(alerts.Alerts) == 0 {
		fmt.Fprintln(w, "No alerts.")
		return
	}

	fmt.Fprintln(w, "Alerts:")
	for i, a := range alerts.Alerts {
		display.Printf(w, "  %d. %s\n", i+1, notify.Describe(a.Problem, a.Nodes))
		if a.Problem.Remedy != "" {
			display.Printf(w, "     Remedy: %s\n", a.Problem.Remedy)
		}
	}
	if alerts.Omitted > 0 {
		display.Printf(w, "  and %d more, which `poplin status alerts` lists on the nodes that have them\n", alerts.Omitted)
	}
}

func writeNotifiers(w io.Writer, notifiers map[string][]string) {
	fmt.Fprintln(w)
	if len(notifiers) == 0 {
		fmt.Fprintln(w, "No node sends notifications. To get them, run `poplin-notify setup` on two hosts or more.")
	}

	for _, target := range slices.Sorted(maps.Keys(notifiers)) {
		display.Printf(w, "Messages for %s are sent by %s\n", target, record.JoinNames(notifiers[target]))
	}
}
