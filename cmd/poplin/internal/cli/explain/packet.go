package explain

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
)

func newExplainPacketCommand() *cobra.Command {
	var output, runDir, from, to string
	c := &cobra.Command{
		Use:   "packet --to DESTINATION [--from SENDER]",
		Short: "Trace a packet through the rules and routes of this node",
		Long: `Trace the first packet of a connection through the nftables rules and routes
that the kernel of this node has now. The output lists the matching elements of
nftables sets and maps, then the possible endpoints with their probability, or
the reason why the packet is refused, dropped or lost.

Run the command on the node that the packet reaches first: the node of the pod
that sends it, or the one to which a client outside of the cluster connects.

The destination is an address, or the name of a Service, a pod or a node: NAME,
NAMESPACE/NAME, or a DNS name of the cluster such as web.shop. NAME alone is in
the namespace of the sender, or else in default. A Service goes before a pod of
the same name, which is pod/NAMESPACE/NAME. The port is a number or a name.
Without it, a Service must have only one port, and a pod or node gets a ping.

With NetworkPolicy, the output names the rule that allows the connection at
each end, or the policies that isolate the pod.

With spec.firewall, the output names the rule that accepts the packet, or the
entry that would.

If another firewall of this host drops the packet, the output names the chain,
and the command that adds a rule to accept the packet. Rules of iptables-legacy
are not checked.`,
		Example: `  poplin explain packet --from default/client --to 10.96.0.20:80
  poplin explain packet --from shop/web --to db:postgres
  poplin explain packet --to 10.96.0.10:53/udp             # from this host
  poplin explain packet --from 198.51.100.7 --to 192.0.2.1:30080 -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			query, err := api.ParsePacketQuery(from, to)
			if err != nil {
				return exit.With(exit.Usage, fmt.Errorf("--to: %w", err))
			}
			trace, err := api.NewClient(runDir).ExplainPacket(c.Context(), query)
			if err != nil {
				return exit.FromDaemon(err)
			}
			if output == "json" {
				return exit.With(exit.Runtime, display.WriteJSON(c.OutOrStdout(), trace))
			}
			return exit.With(exit.Runtime, WritePacket(c.OutOrStdout(), trace))
		},
	}
	cmdutil.OutputFlag(c, &output)
	c.Flags().StringVar(&from, "from", "", "sender: a pod (NAMESPACE/NAME), a node or an address (default: this host)")
	_ = c.RegisterFlagCompletionFunc("from", cmdutil.CompleteNames("pod")) // the flag exists
	c.Flags().StringVar(&to, "to", "", "destination: ADDRESS:PORT or NAME:PORT with optional /udp or /sctp, or ADDRESS for a ping")
	_ = c.RegisterFlagCompletionFunc("to", cmdutil.CompleteNames("service")) // the flag exists
	c.Flags().StringVar(&runDir, "run-dir", cmdutil.DefaultRunDir, cmdutil.RunDirUsage)
	if err := c.MarkFlagRequired("to"); err != nil {
		panic(err)
	}
	return c
}

// WritePacket prints the elements of sets and maps that a packet matches, then
// each possible path.
func WritePacket(w io.Writer, trace api.PacketExplanation) error {
	t := display.NewTable(w)
	from := trace.From.Address.String()
	if sender := cmp.Or(trace.From.Pod, trace.From.Node); sender != "" {
		from += " (" + sender + ")"
	}
	display.Printf(t, "From:\t%s\nTo:\t%s\nNode:\t%s\n", from, trace.To, trace.Node)
	for _, note := range trace.Notes {
		display.Printf(t, "Note:\t%s\n", note)
	}
	first := true
	for _, s := range trace.Steps {
		next, found := strings.CutPrefix(s.Verdict, "goto ")
		if !found && next != "redirect" || len(s.Elements) == 0 {
			continue
		}
		if first {
			fmt.Fprintln(t, "\nHOOK\tSET OR MAP\tELEMENT\tDEFINED BY")
			first = false
		}
		e := s.Elements[len(s.Elements)-1] // the elements before it only let the packet continue
		display.Printf(t, "%s\t%s\t%s → %s\t%s\n", s.Hook, e.Set, e.Key, next, groupText(e.Group, e.Origin))
	}
	arrives := func(p api.PacketPath) bool { return p.Outcome == "forwarded" || p.Outcome == "delivered" }
	fmt.Fprintln(t)
	if slices.ContainsFunc(trace.Paths, arrives) {
		fmt.Fprintln(t, "SHARE\tDESTINATION\tENDPOINT\tVIA\tSOURCE ADDRESS\tMESSAGE")
	}
	for _, path := range trace.Paths {
		if arrives(path) {
			writePath(t, trace, path)
		} else {
			display.Printf(t, "%s\t%s: %s\n", percent(path.Share), path.Outcome, path.Reason)
		}
	}
	if err := t.Flush(); err != nil {
		return err
	}
	return writePolicyChecks(w, trace.Paths)
}

// writePolicyChecks prints what NetworkPolicy says at both ends. What several paths share is printed once.
func writePolicyChecks(w io.Writer, paths []api.PacketPath) error {
	var lines []string
	for _, path := range paths {
		for _, c := range path.Policies {
			line := fmt.Sprintf("  %s of %s: %s\n", c.Direction, cmp.Or(c.End.Pod, c.End.Address.String()), c.Message)
			if c.FromDocuments {
				line += fmt.Sprintf("    %s checks this. The answer comes from the documents, not from its kernel.\n", c.End.Node)
			}
			if c.Remedy != "" {
				line += "    Remedy: " + c.Remedy + "\n"
			}

			if !slices.Contains(lines, line) {
				lines = append(lines, line)
			}
		}
	}
	if len(lines) == 0 {
		return nil
	}

	fmt.Fprintln(w, "\nNetworkPolicy:")
	for line := range strings.Lines(strings.Join(lines, "")) {
		if _, err := display.Printf(w, "%s\n", strings.TrimSuffix(line, "\n")); err != nil {
			return err
		}
	}
	return nil
}

func writePath(w io.Writer, trace api.PacketExplanation, path api.PacketPath) {
	to := path.Destination.String()
	if path.Destination.Port() == 0 {
		to = path.Destination.Addr().String()
	}
	source := "unchanged"
	if path.Masqueraded {
		source = path.Source.String()
	}
	display.Printf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", percent(path.Share), to, display.OrDash(cmp.Or(path.Endpoint.Pod, path.Endpoint.Node)),
		egressText(trace, path), source, path.Reason)
}

// egressText says how a packet leaves the node.
func egressText(trace api.PacketExplanation, path api.PacketPath) string {
	switch {
	case path.Outcome == "delivered":
		return "this host"
	case path.Endpoint.Node != "" && path.Endpoint.Node != trace.Node:
		return path.Link + " → " + path.Endpoint.Node
	case path.Gateway != nil:
		return path.Link + " → " + path.Gateway.String()
	}
	return path.Link
}

// percent formats a share as a percentage, with one decimal below 10 %.
func percent(share float64) string {
	switch p := 100 * share; {
	case p >= 9.95:
		return fmt.Sprintf("%3.0f %%", p)
	default:
		return fmt.Sprintf("%3.1f %%", p)
	}
}

// groupText formats the name of a group of objects and where it is defined.
func groupText(group string, o api.Origin) string {
	if o.File == "" {
		return group
	}
	return fmt.Sprintf("%s (%s)", group, schema.Place{File: o.File, Line: o.Line})
}
