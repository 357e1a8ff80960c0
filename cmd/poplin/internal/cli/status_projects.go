package cli

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/sync/gitsync"
	"github.com/poplin-net/poplin/reconciler/view"
)

// projectsInterval is the polling interval of status projects --watch and of wait deployed.
const projectsInterval = 500 * time.Millisecond

// showProjects runs status projects.
func (o statusOptions) showProjects(c *cobra.Command, client *api.Client) error {
	if o.check {
		return withCode(exitUsage, errors.New("status projects has no --check; use `poplin wait deployed`"))
	}

	read := func() (screen, error) {
		projects, err := client.Projects(c.Context())
		return screen{fmt.Sprint(projects), func() error {
			if o.output == "json" {
				return writeJSON(c.OutOrStdout(), projects)
			}
			return writeProjects(c.OutOrStdout(), projects.Projects)
		}}, err
	}
	if o.watch {
		return watchScreens(c.Context(), c.OutOrStdout(), projectsInterval, read)
	}

	s, err := read()
	if err != nil {
		return err
	}
	return s.show()
}

func writeProjects(w io.Writer, projects []api.Project) error {
	if len(projects) == 0 {
		_, err := fmt.Fprintln(w, "No projects: a Project document deploys a compose file (docs/projects.md).")
		return err
	}

	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t, "PROJECT\tNODE\tSTATE\tCOMMIT\tIMAGES")
	for _, p := range projects {
		if len(p.Hosts) == 0 {
			printf(t, "%s\t-\tselects no node\t-\t-\n", p.Name)
		}
		for _, h := range p.Hosts {
			printf(t, "%s\t%s\t%s\t%s\t%s\n", p.Name, h.Node, hostStateText(h), orDash(gitsync.Label(h.Commit)), orDash(imagesText(h.Images)))
		}
	}

	for _, p := range projects {
		for _, n := range notesOn(p.Hosts) {
			fmt.Fprintln(t)
			n.write(t, p)
		}
		if len(p.DataLeftOn) > 0 {
			printf(t, "\n%s has left its data on %s; data does not follow to other hosts\n", p.Name, view.JoinNames(p.DataLeftOn))
		}
	}
	return t.Flush()
}

func hostStateText(h api.ProjectHost) string {
	var remarks []string
	if !h.Selected {
		remarks = append(remarks, "no longer selected")
	}
	if h.Drained {
		remarks = append(remarks, "drained")
	}
	return string(h.State) + inBrackets(remarks)
}

func imagesText(images map[string]string) string {
	var parts []string
	for _, service := range slices.Sorted(maps.Keys(images)) {
		parts = append(parts, service+"="+images[service])
	}
	return strings.Join(parts, " ")
}

// hostNote is a remark that holds for some hosts of a project.
type hostNote struct {
	text, remedy string
	nodes        []string
}

func (n hostNote) write(w io.Writer, p api.Project) {
	printf(w, "%s on %s: %s\n", p.Name, view.JoinNames(n.nodes), n.text)
	if n.remedy != "" {
		printf(w, "  Remedy: %s\n", n.remedy)
	}
}

// notesOn returns what the table has no room for, each remark once.
func notesOn(hosts []api.ProjectHost) (notes []hostNote) {
	add := func(node, text, remedy string) {
		if i := slices.IndexFunc(notes, func(n hostNote) bool { return n.text == text }); i >= 0 {
			notes[i].nodes = append(notes[i].nodes, node)
		} else {
			notes = append(notes, hostNote{text, remedy, []string{node}})
		}
	}

	for _, h := range hosts {
		if h.Error != "" {
			add(h.Node, h.Error, h.Remedy)
		}
		if h.WaitsFor != "" {
			add(h.Node, "waits for "+h.WaitsFor, "")
		}
		for _, w := range h.Warnings {
			add(h.Node, "warning: "+w.What, w.Remedy)
		}
		if len(h.Kept) > 0 {
			add(h.Node, "keeps files that were changed on the host: "+strings.Join(h.Kept, ", "), "")
		}
	}
	return notes
}

// projectCountsText is the line about projects in the status of a node.
func projectCountsText(counts *api.ProjectCounts) string {
	if len(counts.Here) == 0 {
		return fmt.Sprintf("%d (none on this node)", counts.Total)
	}

	var parts []string
	for _, state := range slices.Sorted(maps.Keys(counts.Here)) {
		parts = append(parts, fmt.Sprintf("%d %s", counts.Here[state], state))
	}
	return fmt.Sprintf("%d (on this node: %s)", counts.Total, strings.Join(parts, ", "))
}
