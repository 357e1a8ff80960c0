package explain

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
)

// maxRows is how many servers of each verdict, and paths of each outcome, the text has. JSON has all.
const maxRows = 20

func newExplainPacketCommand() *cobra.Command {
	var output, runDir, from, to string
	c := &cobra.Command{
		Use:   "packet --to DESTINATION [--from SENDER]",
		Short: "Say whether a connection gets through, and trace it on this node",
		Long: `Say whether a client reaches a server, and why. The verdict is passes, fails,
partly (it depends on the endpoint) or unknown. It follows from the documents:
Services, the policies of both ends, the firewalls of all hosts and the routes
of proxies. All nodes give the same verdict, with the rule to add if one fails.

If the packet passes this node, its trace through the kernel's nftables rules
and routes follows: the matching elements of sets and maps, then the possible
endpoints with their probability, or the reason why the packet is refused,
dropped or lost. A warning beside the verdict says that this node stops packets
that the documents do not. Other nodes may do so, too.

The destination is an address, a URL, labels of pods such as shop/app=db, or
the name of a Service, a pod or a node: NAME, NAMESPACE/NAME, or a DNS name of
the cluster such as web.shop. Without a namespace, it is in that of the sender,
or else in default. A Service goes before a pod of the same name, which is
pod/NAMESPACE/NAME. The port is a number or a name. Without it, a Service must
have only one port, and a pod or node gets a ping.

The trace includes the filters and translations of other programs, such as
Docker's published ports. If one of their chains drops the packet, the output
names it, with a command that accepts only this sender. A note names the rules
that the trace cannot follow, such as those of iptables-legacy.`,
		Example: `  poplin explain packet --from default/client --to 10.96.0.20:80
  poplin explain packet --from shop/web --to db:postgres
  poplin explain packet --from shop/app=api --to app=db:5432
  poplin explain packet --from 198.51.100.7 --to https://shop.example.com/admin
  poplin explain packet --to 10.96.0.10:53/udp             # from this host
  poplin explain packet --from 198.51.100.7 --to 192.0.2.1:30080 -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			query, err := api.ParsePacketQuery(from, to)
			if err != nil {
				return exit.With(exit.Usage, fmt.Errorf("--to: %w", err))
			}
			log := waiting.Start(c.ErrOrStderr(), waiting.ForDaemon)
			trace, err := api.NewClient(runDir).ExplainPacket(c.Context(), query)
			if log.Stop(); err != nil {
				return exit.FromDaemon(err)
			}
			if output == "json" {
				return exit.With(exit.Runtime, display.WriteJSON(c.OutOrStdout(), trace))
			}
			return exit.With(exit.Runtime, WritePacket(c.OutOrStdout(), trace))
		},
	}
	cmdutil.OutputFlag(c, &output)
	c.Flags().StringVar(&from, "from", "", "sender: a pod (NAMESPACE/NAME), labels of pods, a node or an address (default: this host)")
	_ = c.RegisterFlagCompletionFunc("from", cmdutil.CompleteNames("pod")) // the flag exists
	c.Flags().StringVar(&to, "to", "", "destination: ADDRESS:PORT, NAME:PORT or LABELS:PORT with optional /udp or /sctp, a URL, or an ADDRESS")
	_ = c.RegisterFlagCompletionFunc("to", cmdutil.CompleteNames("service")) // the flag exists
	c.Flags().StringVar(&runDir, "run-dir", cmdutil.DefaultRunDir, cmdutil.RunDirUsage)
	if err := c.MarkFlagRequired("to"); err != nil {
		panic(err)
	}
	return c
}

// WritePacket prints the verdict of the cluster, and then what the rules of the node do.
func WritePacket(w io.Writer, trace api.PacketExplanation) error {
	if err := writeVerdict(w, trace); err != nil {
		return err
	}
	return writeTrace(w, trace)
}

// writeVerdict prints the verdict with the reason for each server.
func writeVerdict(w io.Writer, trace api.PacketExplanation) error {
	t := display.NewTable(w)
	from := trace.From.Address.String()
	if sender := cmp.Or(trace.From.Pod, trace.From.Node); sender != "" {
		from += " (" + sender + ")"
	}
	display.Printf(t, "From:\t%s\nTo:\t%s\n", from, trace.To)

	verdict := string(trace.Reach.Verdict)
	if len(trace.Warnings) > 0 {
		verdict += " by the documents, but see the warning"
	}
	display.Printf(t, "Verdict:\t%s\n", verdict)
	for _, warning := range trace.Warnings {
		display.Printf(t, "Warning:\t%s\n", warning)
	}

	var remedies []string
	fmt.Fprintln(t, "\nSERVER\tVERDICT\tREASON")
	ways, omitted := shorten(trace.Reach.Ways, func(way api.ReachWay) string { return string(way.Verdict) })
	for _, way := range ways {
		display.Printf(t, "%s\t%s\t%s\n", display.OrDash(way.Server), way.Verdict, way.Reason)
		if way.Remedy != "" && !slices.Contains(remedies, way.Remedy) {
			remedies = append(remedies, way.Remedy)
		}
	}
	writeOmitted(t, "server", omitted)
	for _, remedy := range remedies {
		display.Printf(t, "Remedy: %s\n", remedy)
	}

	fmt.Fprintln(t)
	return t.Flush()
}

// writeTrace prints the elements of sets and maps that a packet matches, then each possible path.
func writeTrace(w io.Writer, trace api.PacketExplanation) error {
	t := display.NewTable(w)
	display.Printf(t, "Node:\t%s\n", trace.Node)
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
	if len(trace.Paths) > 0 {
		fmt.Fprintln(t)
	}
	if slices.ContainsFunc(trace.Paths, arrives) {
		fmt.Fprintln(t, "SHARE\tDESTINATION\tENDPOINT\tVIA\tSOURCE ADDRESS\tMESSAGE")
	}
	paths, omitted := shorten(trace.Paths, func(path api.PacketPath) string { return path.Outcome })
	for _, path := range paths {
		if arrives(path) {
			writePath(t, trace, path)
		} else {
			display.Printf(t, "%s\t%s: %s\n", percent(path.Share), path.Outcome, path.Reason)
		}
	}
	writeOmitted(t, "path", omitted)
	return t.Flush()
}

// shorten returns the first rows of each kind, so that many that pass hide none that fails. It counts the others by kind.
func shorten[T any](rows []T, kindOf func(T) string) (kept []T, omitted map[string]int) {
	counts := map[string]int{}
	omitted = map[string]int{}

	for _, row := range rows {
		kind := kindOf(row)
		if counts[kind]++; counts[kind] <= maxRows {
			kept = append(kept, row)
		} else {
			omitted[kind]++
		}
	}
	return kept, omitted
}

// writeOmitted prints a line for each kind of which shorten has left rows out.
func writeOmitted(w io.Writer, noun string, omitted map[string]int) {
	for _, kind := range slices.Sorted(maps.Keys(omitted)) {
		display.Printf(w, "and %s (%s); -o json lists all\n", schema.Plural(omitted[kind], "more "+noun), kind)
	}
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
