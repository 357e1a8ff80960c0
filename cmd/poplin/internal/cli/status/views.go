package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/schema/lists"
)

// views has the parts of the status, in the order of the help text.
var views = slices.Concat([]display.View{
	{Name: "peers", Help: "all nodes: subnets, revision, version, worst problem", Write: writeAllNodes},
	{Name: "pods", Help: "the pods of this node, and why one is not ready", Write: writePods},
	{Name: "services", Help: "the addresses and ports of all services", Write: writeServices},
	{Name: "overlay", Help: "the packets sent to and received from each peer", Write: writeOverlay},
	{Name: "dns", Help: "the DNS server: queries, cache and upstreams", Write: writeDNS},
}, subjects.Views(), []display.View{alertsView})

// findView returns the view with a name, or the zero value.
func findView(name string) display.View {
	return lists.First(views, func(v display.View) bool { return v.Name == name })
}

// listViews returns the names of the views, and their lines of the help text.
func listViews() (names []string, help string) {
	for _, v := range views {
		names = append(names, v.Name)
		help += fmt.Sprintf("  status %-10s%s\n", v.Name, strings.ReplaceAll(v.Help, "\n", "\n"+strings.Repeat(" ", 19)))
	}
	return names, help
}

// showReport runs a view that reads a report of its own.
func (o statusOptions) showReport(c *cobra.Command, client *api.Client, v display.View) error {
	switch {
	case v.Interval == 0 && (o.watch || o.check):
		return exit.With(exit.Usage, fmt.Errorf("status %s has neither --watch nor --check", v.Name))
	case o.check:
		return exit.With(exit.Usage, fmt.Errorf("status %s has no --check; use `%s`", v.Name, cmp.Or(v.CheckWith, "poplin status --check")))
	}

	read := func() (display.Screen, error) { return v.Read(c.Context(), client) }
	if o.watch {
		return o.watchScreens(c, v.Interval, read)
	}

	s, err := waiting.During(c.ErrOrStderr(), waiting.ForDaemon, read)
	if err != nil {
		return err
	}
	return o.show(c, s)
}

// show prints a screen in the chosen format.
func (o statusOptions) show(c *cobra.Command, s display.Screen) error {
	if o.output == "json" {
		return s.JSON(c.OutOrStdout())
	}
	return s.Text(c.OutOrStdout())
}
