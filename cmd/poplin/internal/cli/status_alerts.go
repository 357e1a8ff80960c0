package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/view"
)

// alertsInterval is the polling interval of status alerts --watch.
const alertsInterval = time.Second

// showAlerts runs status alerts.
func (o statusOptions) showAlerts(c *cobra.Command, client *api.Client) error {
	if o.check {
		return withCode(exitUsage, errors.New("status alerts has no --check; use `poplin status --check --strict`"))
	}

	read := func() (screen, error) {
		alerts, err := client.Alerts(c.Context())
		return screen{fmt.Sprint(alerts.Alerts, alerts.Omitted, alerts.Notifiers), func() error {
			if o.output == "json" {
				return writeJSON(c.OutOrStdout(), alerts)
			}
			writeAlerts(c.OutOrStdout(), alerts)
			writeNotifiers(c.OutOrStdout(), alerts.Notifiers)
			return nil
		}}, err
	}
	if o.watch {
		return watchScreens(c.Context(), c.OutOrStdout(), alertsInterval, read)
	}

	s, err := read()
	if err != nil {
		return err
	}
	return s.show()
}

// verdict returns the result of --check. With --strict, the exit code of a node that fails by itself stays the same.
func (o statusOptions) verdict(c *cobra.Command, client *api.Client, s api.Status) error {
	own := checkStatus(s)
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
	return cmp.Or(own, exitSilently(exitDifferences))
}

func writeAlerts(w io.Writer, alerts api.Alerts) {
	if len(alerts.Alerts) == 0 {
		fmt.Fprintln(w, "No alerts.")
		return
	}

	fmt.Fprintln(w, "Alerts:")
	for i, a := range alerts.Alerts {
		printf(w, "  %d. %s\n", i+1, notify.Describe(a.Problem, a.Nodes))
		if a.Problem.Remedy != "" {
			printf(w, "     Remedy: %s\n", a.Problem.Remedy)
		}
	}
	if alerts.Omitted > 0 {
		printf(w, "  and %d more, which `poplin status alerts` lists on the nodes that have them\n", alerts.Omitted)
	}
}

func writeNotifiers(w io.Writer, notifiers map[string][]string) {
	fmt.Fprintln(w)
	if len(notifiers) == 0 {
		fmt.Fprintln(w, "No node sends notifications. To get them, run `poplin-notify setup` on two hosts or more.")
	}

	for _, target := range slices.Sorted(maps.Keys(notifiers)) {
		printf(w, "Messages for %s are sent by %s\n", target, view.JoinNames(notifiers[target]))
	}
}
