package plan

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema/lists"
)

// writeConnectionChanges prints the connections that end or begin, with all their clients.
func writeConnectionChanges(w io.Writer, list []api.ConnectionChange) {
	if len(list) == 0 {
		return
	}

	fmt.Fprintln(w, "Connections that end (-) or begin (+):")
	for _, c := range list {
		sign, when, remark := "+", "until now, ", ""
		if c.Ends {
			sign, when = "-", ""
		}
		if c.Incidental {
			remark = " (incidental)"
		}

		display.Printf(w, "%s %s, from %s: %s → %s%s\n", sign, dialedText(c.To), clientsText(c), c.Before, c.After, remark)
		if c.Reason != "" {
			display.Printf(w, "    %s%s\n", when, c.Reason)
		}
	}
	fmt.Fprintln(w)
}

func clientsText(c api.ConnectionChange) string {
	nodes := lists.Map(c.Nodes, func(name string) string { return "node " + name })
	return strings.Join(slices.Concat(c.Pods, nodes, lists.Map(c.Addresses, api.AddressRange.String)), ", ")
}

// dialedText returns a text such as "service shop/db port 5432/tcp".
func dialedText(d api.Dialed) string {
	var text string
	switch {
	case d.URL != "":
		return d.URL
	case d.Pod != "":
		text = "pod " + d.Pod
	case d.Service != "":
		text = "service " + d.Service
	case d.Node != "":
		text = "node " + d.Node
	case d.Outside.First.IsValid():
		text = "outside hosts in " + d.Outside.String()
	default:
		text = d.Address.String()
	}

	ports := fmt.Sprint(d.Port)
	if d.LastPort > d.Port {
		ports += fmt.Sprint("-", d.LastPort)
	}

	text = fmt.Sprintf("%s port %s/%s", text, ports, cmp.Or(d.Protocol, "tcp"))
	if d.Via != "" {
		text += " through node " + d.Via
	}
	return text
}
