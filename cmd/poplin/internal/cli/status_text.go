package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout/progress"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// writeStatus prints a status, or one part of it.
func writeStatus(w io.Writer, s api.Status, part string, now time.Time) error {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	switch part {
	case "peers":
		self := progress.Self(s, now)
		self.State = "self"
		s.Peers = append([]api.Peer{self}, s.Peers...)
		writePeers(t, s, now)
	case "pods":
		writePods(t, s)
	case "services":
		writeServices(t, s)
	case "overlay":
		writeOverlay(t, s)
	case "dns":
		writeDNS(t, s)
	default:
		writeNode(t, s, now)
		if len(s.Peers) > 0 {
			fmt.Fprintln(t)
			writePeers(t, s, now)
		}
		if err := t.Flush(); err != nil {
			return err
		}
		writeProblems(w, s.Problems)
	}
	return t.Flush()
}

func writeNode(w io.Writer, s api.Status, now time.Time) {
	row := func(title, format string, args ...any) { printf(w, title+":\t"+format+"\n", args...) }
	row("Node", "%s", s.Node)
	row("Cluster", "%s", orDash(s.Cluster))
	row("Status", "%s", nodeState(s, now))
	if s.Revision != "" {
		var times []string
		if s.Accepted != nil {
			times = append(times, "accepted "+ago(now, *s.Accepted)+" ago")
		}
		if s.Unapplied != "" {
			times = append(times, "not fully applied")
		} else if s.Applied != nil {
			times = append(times, "applied "+ago(now, *s.Applied)+" ago")
		}
		row("Revision", "%s%s", s.Revision, inBrackets(times))
	}
	if s.Rejected != nil {
		row("Rejected", "%s: %s", s.Rejected.Revision, rejectionText(s.Rejected.Diagnostics))
	}
	if s.HeldBack != nil {
		row("Held back", "%s: %s", s.HeldBack.Revision, s.HeldBack.Reason)
	}
	row("Source", "%s", sourceText(s.Source))
	if s.Sync != nil {
		row("Sync", "%s", syncText(s.Sync, now))
	}
	if s.Rollout != nil {
		row("Rollout", "%s", rolloutText(s.Rollout))
	}
	for _, sub := range s.Subnets {
		class := sub.Class
		if sub.Origin != "" {
			class += " in " + sub.Origin
		}
		row("Subnet", "%s (%s, bridge %s, %s)", joinText(sub.CIDRs), class, sub.Bridge, schema.Plural(sub.Pods, "pod"))
	}
	for _, c := range s.Claims {
		if c.Class != "confirmed" {
			row("Claim", "%s (%s)", c.Subnet, claimStateText(c.Class))
		}
	}
	if s.Overlay.Backend != "" {
		row("Overlay", "%s", overlayText(s.Overlay))
		row("Underlay", "%s, %s", orDash(s.Underlay.Link), orDash(joinText(s.Underlay.Addresses)))
	}
	row("Services", "%d (%d of %d endpoints ready)", s.Services, s.EndpointsReady, s.Endpoints)
	if s.Projects != nil {
		row("Projects", "%s", projectCountsText(s.Projects))
	}
	if s.Policies != nil {
		row("Policies", "%s", policySummaryText(s.Policies))
	}
	if len(s.PartlyIsolated) > 0 {
		row("Not covered", "the other networks of %s", view.JoinNames(s.PartlyIsolated))
	}
	if s.LastDrift != nil {
		row("Drift", "%d repaired (last: %s, %s ago)", s.Drift, s.LastDrift.What, ago(now, s.LastDrift.At))
	}
	if len(s.Dropped) > 0 {
		row("Dropped packets", "%s", droppedText(s.Dropped))
	}
	row("Daemon", "%s, up %s", s.Version, ago(now, s.Started))
	if len(s.InsecureFlags) > 0 {
		row("Insecure flags", "%s", strings.Join(s.InsecureFlags, ", "))
	}
}

// claimStateText describes a subnet that this node has claimed but does not own.
func claimStateText(class string) string {
	if class == "proposed" {
		return "waiting for the other nodes to agree"
	}
	return class + ": another node owns it, or it was released"
}

func nodeState(s api.Status, now time.Time) string {
	switch o := progress.Of(progress.Self(s, now))[0]; {
	case len(s.Problems) > 0 && s.Problems[0].Code == "node-unlisted":
		return "not a member: waiting for a Node document with the name " + s.Node
	case s.Rollout != nil && s.Rollout.Stopped != "":
		return "revision " + s.Rollout.Since + " is " + s.Rollout.Stopped + "; later commits wait"
	case s.Waiting != "":
		return "waiting for " + s.Waiting
	case o.State == progress.Rejected || o.State == progress.HeldBack:
		return "revision " + o.Revision + " is " + string(o.State)
	case o.State == progress.Refused:
		return "revision " + o.Revision + " is refused by poplin sync"
	case o.State == progress.OnProbation:
		return "revision " + s.Rollout.Revision + " is " + probationText(s.Rollout)
	case !s.InSync:
		return "not in sync"
	case countCritical(s.Problems) > 0:
		return "degraded, with " + schema.Plural(countCritical(s.Problems), "critical problem")
	case len(s.Problems) > 0:
		return "in sync, with " + schema.Plural(len(s.Problems), "problem")
	}
	return "in sync"
}

// overlayText formats the overlay's backend, port and MTU, and the former
// backends that peers may still use.
func overlayText(o api.Overlay) string {
	text := o.Backend
	if o.Port != 0 {
		text += fmt.Sprintf(", port %d", o.Port)
	}
	text += fmt.Sprintf(", MTU %d", o.MTU)
	if len(o.Former) > 0 {
		text += " (also accepts " + strings.Join(o.Former, ", ") + ")"
	}
	return text
}

// dropReasons describes the common reasons for dropped packets. The keys are the
// reasons in the JSON output.
var dropReasons = map[string]string{
	"unknown-peer":   "from unknown peers",
	"foreign-source": "with an invalid source address",
	"no-route":       "to addresses that belong to no node",
	"not-unicast":    "to multicast or link-local addresses", // from daemons of earlier releases
	"send-error":     "that could not be sent",
}

// droppedText lists the packets that the node has dropped, by place and reason:
// "3 from unknown peers (port 8285)".
func droppedText(counts map[string]int) string {
	var out []string
	for _, key := range slices.Sorted(maps.Keys(counts)) {
		n := counts[key]
		text := fmt.Sprintf("%s %d", key, n)
		if i := strings.LastIndexByte(key, ' '); i > 0 && dropReasons[key[i+1:]] != "" {
			text = fmt.Sprintf("%d %s (%s)", n, dropReasons[key[i+1:]], key[:i])
		}
		out = append(out, text)
	}
	return strings.Join(out, ", ")
}

func inBrackets(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return " (" + strings.Join(list, ", ") + ")"
}

// rejectionText formats the first error of a rejected revision, and the number
// of errors.
func rejectionText(list schema.Diagnostics) string {
	if n := list.Errors(); n > 1 {
		return fmt.Sprintf("%s (first of %d errors)", revision.FirstError(list), n)
	}
	return cmp.Or(revision.FirstError(list), "invalid documents")
}

func sourceText(s api.Source) string {
	text := s.Path
	if s.Target != "" {
		text += " → " + s.Target
	}
	if s.State != "ok" {
		text += " (" + s.State + ")"
	}
	if s.Polling {
		text += " (polled)"
	}
	return text
}

func writePods(w io.Writer, s api.Status) {
	fmt.Fprintln(w, "POD\tADDRESSES\tREADY\tNETNS\tDEFINED IN\tREASON")
	for _, p := range s.Pods {
		netns := p.Netns
		if p.HostNetwork {
			netns = "(host network)"
		}
		if p.Client != nil {
			netns, p.Reason = "(client)", cmp.Or(p.Reason, sessionText(*p.Client, time.Now()))
		}
		printf(w, "%s/%s\t%s\t%t\t%s\t%s\t%s\n", p.Namespace, p.Name, joinText(p.Addresses), p.Ready, netns, p.Origin, p.Reason)
	}
}

func writeOverlay(w io.Writer, s api.Status) {
	printf(w, "Overlay:\t%s\n", overlayText(s.Overlay))
	printf(w, "Underlay:\t%s, %s\n", orDash(s.Underlay.Link), orDash(joinText(s.Underlay.Addresses)))
	if len(s.Overlay.Peers) == 0 {
		return
	}
	fmt.Fprintln(w, "\nPEER\tTX PACKETS\tTX BYTES\tRX PACKETS\tRX BYTES")
	for _, p := range s.Overlay.Peers {
		printf(w, "%s\t%d\t%d\t%d\t%d\n", p.Node, p.SentPackets, p.SentBytes, p.ReceivedPackets, p.ReceivedBytes)
	}
}

// writeProblems prints a numbered list of problems, each with its remedy.
func writeProblems(w io.Writer, problems []view.Problem) {
	if len(problems) == 0 {
		return
	}
	fmt.Fprintln(w, "\nProblems:")
	for i, p := range problems {
		if i > 0 && problems[i-1].Critical && !p.Critical {
			fmt.Fprintln(w, "Warnings:")
		}
		printf(w, "  %d. %s\n", i+1, p.What)
		if p.Remedy != "" {
			printf(w, "     Remedy: %s\n", p.Remedy)
		}
	}
}
