package explain

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/status"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

// WriteServiceExplanation prints a service's settings, its ports with their
// frontends and endpoints, and its nftables elements.
func WriteServiceExplanation(w io.Writer, e api.ServiceExplanation) error {
	t := display.NewTable(w)
	endpoints := "EndpointSlices"
	if len(e.Selector) > 0 {
		endpoints = "pods with " + labelsText(e.Selector)
	}
	display.Printf(t, "Service:\t%s/%s\n", e.Namespace, e.Name)
	display.Printf(t, "Type:\t%s\n", e.Type)
	display.Printf(t, "Defined in:\t%s\n", display.OriginText(e.Origin))
	display.Printf(t, "Endpoints:\t%s\n", endpoints)
	for _, note := range e.Notes {
		display.Printf(t, "Note:\t%s\n", note)
	}
	display.Printf(t, "Node:\t%s\n", e.Node)
	display.Printf(t, "Revision:\t%s\n", e.Revision)
	for _, p := range e.Ports {
		display.Printf(t, "\n%s\n", portTitle(p))
		if err := t.Flush(); err != nil {
			return err
		}
		writeExplainedFrontends(t, p)
		if err := t.Flush(); err != nil {
			return err
		}
		writeExplainedEndpoints(t, p)
		if err := t.Flush(); err != nil {
			return err
		}
	}
	if len(e.Absent) > 0 {
		fmt.Fprintln(t, "\nContainers that match the selector, but are no pods\n  CONTAINER\tNODE\tREASON")
	}
	for _, c := range e.Absent {
		display.Printf(t, "  %s\t%s\t%s\n", c.Name, c.Node, c.Reason)
	}
	if len(e.NotSelected) > 0 {
		fmt.Fprintln(t, "\nPods that match only a part of the selector\n  POD\tDEFINED IN\tREASON")
	}
	for _, n := range e.NotSelected {
		display.Printf(t, "  %s\t%s\t%s\n", n.Pod, display.OriginText(n.Origin), n.Reason)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	return writeElements(w, e.Elements)
}

func labelsText(labels map[string]string) string {
	var out []string
	for _, k := range slices.Sorted(maps.Keys(labels)) {
		out = append(out, k+"="+labels[k])
	}
	return strings.Join(out, ",")
}

// portTitle returns a heading such as "Port http 80/TCP, target port 8080, IPv4".
func portTitle(p api.ExplainedPort) string {
	if p.Port == 0 {
		return "All ports, " + p.Family
	}
	text := "Port"
	if p.Name != "" {
		text += " " + p.Name
	}
	return fmt.Sprintf("%s %d/%s, target port %s, %s", text, p.Port, p.Protocol, p.TargetPort, p.Family)
}

func writeExplainedFrontends(w io.Writer, p api.ExplainedPort) {
	if len(p.Frontends) == 0 {
		return
	}
	fmt.Fprintln(w, "  FRONTEND\tENDPOINTS\tCONNECTIONS")
	for _, f := range p.Frontends {
		connections := "-"
		if f.Counters != nil {
			connections = display.Amount(f.Counters.Connections)
		}
		display.Printf(w, "  %s\t%s\t%s\n", explainedFrontendText(f), destinationText(f), connections)
	}
}

func explainedFrontendText(f api.ExplainedFrontend) string {
	f.PortName = ""
	text := status.FrontendText(f.Frontend)
	switch f.Kind {
	case "clusterIP":
		return "cluster IP " + text
	case "loadBalancer":
		return "load balancer " + text
	case "externalIP":
		return "external IP " + text
	}
	return text
}

// destinationText describes the endpoints behind a frontend, and for which clients.
func destinationText(f api.ExplainedFrontend) string {
	words := map[string]string{
		"all": "all", "local": "only on this node", "refused": "none: connections are refused",
		"dropped": "none on this node: packets are dropped",
	}
	text := words[f.To]
	switch f.Outside {
	case "local":
		text += "; external clients: only on this node"
	case "dropped":
		text += "; external clients: none on this node, packets are dropped"
	}
	switch {
	case len(f.Sources) > 0:
		text += "; allowed clients: " + display.JoinText(f.Sources)
	case f.Restricted:
		text += "; allowed clients: none, because no source range is " + f.Family
	}
	if f.HashSlots > 0 {
		text += fmt.Sprintf("; consistent hash with %d slots", f.HashSlots)
	}
	if f.Affinity > 0 {
		text += fmt.Sprintf("; session affinity %s", time.Duration(f.Affinity)*time.Second)
	}
	return text
}

func writeExplainedEndpoints(w io.Writer, p api.ExplainedPort) {
	if len(p.Endpoints) == 0 {
		fmt.Fprintln(w, "  no endpoints")
		return
	}
	local := p.LocalSlots > 0
	fmt.Fprint(w, "  ENDPOINT\tSHARE\t")
	if local {
		fmt.Fprint(w, "SHARE (POLICY LOCAL)\t")
	}
	fmt.Fprintln(w, "SOURCE\tNODE\tDEFINED IN\tSTATUS")
	for _, e := range p.Endpoints {
		from := "pod " + e.Pod
		if e.Pod == "" {
			from = "slice " + e.Slice
		}
		display.Printf(w, "  %s\t%s\t", display.OrDash(e.Address), shareText(e.Slots, p.Slots))
		if local {
			display.Printf(w, "%s\t", shareText(e.LocalSlots, p.LocalSlots))
		}
		display.Printf(w, "%s\t%s\t%s\t%s\n", from, display.OrDash(e.Node), display.OriginText(e.Origin), e.Reason)
	}
}

// shareText formats an endpoint's share of the slots: "33 % (1 of 3)" or "0 %".
func shareText(slots, total int) string {
	if slots == 0 {
		return "0 %"
	}
	return fmt.Sprintf("%.0f %% (%d of %d)", 100*float64(slots)/float64(total), slots, total)
}

// ShownElements limits how many objects are listed that the kernel has: a hash
// alone has thousands of slots.
const ShownElements = 64

func writeElements(w io.Writer, list []api.ExplainedElement) error {
	missing := 0
	for _, e := range list {
		if !e.InKernel {
			missing++
		}
	}
	title := fmt.Sprintf("%d nftables objects", len(list))
	if missing > 0 {
		title += fmt.Sprintf(", %d missing in the kernel (marked with !)", missing)
	}
	if _, err := display.Printf(w, "\n%s\n", title); err != nil {
		return err
	}
	shown := 0
	for _, e := range list {
		mark := " "
		switch {
		case !e.InKernel:
			mark = "!"
		case shown == ShownElements:
			continue // missing objects are always listed
		default:
			shown++
		}
		if _, err := display.Printf(w, "%s %s\n", mark, e.Text); err != nil {
			return err
		}
	}
	return display.WriteOmitted(w, "  ", len(list)-missing-shown)
}
