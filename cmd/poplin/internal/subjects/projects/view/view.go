// Package view shows the Projects of all nodes, and says whether a commit is deployed.
package view

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/overlay/record"
)

// View is `poplin status projects`.
var View = display.View{
	Position: 4,
	Name:     "projects", Help: "the compose projects of all nodes: state, images and errors",
	Read: readProjects, Interval: 500 * time.Millisecond, CheckWith: "poplin wait deployed",
}

func readProjects(ctx context.Context, client *api.Client) (display.Screen, error) {
	list, err := client.Projects(ctx)
	return display.NewScreen(list, fmt.Sprint(list), func(w io.Writer) error { return writeProjects(w, list.Projects) }), err
}

func writeProjects(w io.Writer, projects []api.Project) error {
	if len(projects) == 0 {
		_, err := fmt.Fprintln(w, "No projects: a Project document deploys a compose file (docs/guides/projects.md).")
		return err
	}

	t := display.NewTable(w)
	fmt.Fprintln(t, "PROJECT\tNODE\tSTATE\tCOMMIT\tIMAGES")
	for _, p := range projects {
		if len(p.Hosts) == 0 && p.Path != "" {
			display.Printf(t, "%s\t-\tselects no node\t-\t-\n", p.Name)
		}
		for _, h := range p.Hosts {
			display.Printf(t, "%s\t%s\t%s\t%s\t%s\n", p.Name, h.Node, hostStateText(h), display.OrDash(syncstate.Label(h.Commit)),
				display.OrDash(imagesText(h.Images)))
		}
	}

	for _, p := range projects {
		for _, n := range withCopies(notesOn(p.Hosts), p.Copies) {
			fmt.Fprintln(t)
			n.write(t, p)
		}
		if len(p.DataLeftOn) > 0 {
			display.Printf(t, "\n%s has left its data on %s; `poplin project move` takes it along, and `purge` deletes it\n",
				p.Name, record.JoinNames(p.DataLeftOn))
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
	return string(h.State) + display.InBrackets(remarks)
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
	display.Printf(w, "%s on %s: %s\n", p.Name, record.JoinNames(n.nodes), n.text)
	if n.remedy != "" {
		display.Printf(w, "  Remedy: %s\n", n.remedy)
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

// withCopies adds the notes on copies. A selected host has its own as an error already.
func withCopies(notes []hostNote, copies []api.ProjectCopy) []hostNote {
	for _, c := range copies {
		if !slices.ContainsFunc(notes, func(n hostNote) bool { return n.text == c.What && slices.Contains(n.nodes, c.Node) }) {
			notes = append(notes, hostNote{c.What, c.Remedy, []string{c.Node}})
		}
	}
	return notes
}

// CountsText is the line about projects in the status of a node.
func CountsText(counts *api.ProjectCounts) string {
	if len(counts.Here) == 0 {
		return fmt.Sprintf("%d (none on this node)", counts.Total)
	}

	var parts []string
	for _, state := range slices.Sorted(maps.Keys(counts.Here)) {
		parts = append(parts, fmt.Sprintf("%d %s", counts.Here[state], state))
	}
	return fmt.Sprintf("%d (on this node: %s)", counts.Total, strings.Join(parts, ", "))
}
