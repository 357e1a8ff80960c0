package status

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	policies "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/view"
	projects "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/projects/view"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Write prints a status, or one part of it.
func Write(w io.Writer, s api.Status, part string, now time.Time) error {
	t := display.NewTable(w)
	if v := findView(part); v.Write != nil {
		v.Write(t, s, now)
		return t.Flush()
	}

	writeNode(t, s, now)
	if len(s.Peers) > 0 {
		fmt.Fprintln(t)
		writePeers(t, s, now)
	}
	if err := t.Flush(); err != nil {
		return err
	}

	writeProblems(w, s.Problems)
	return nil
}

func writeNode(w io.Writer, s api.Status, now time.Time) {
	row := func(title, format string, args ...any) { display.Printf(w, title+":\t"+format+"\n", args...) }
	row("Node", "%s", s.Node)
	row("Cluster", "%s", display.OrDash(s.Cluster))
	row("Status", "%s", nodeState(s, now))
	if s.Revision != "" {
		var times []string
		if s.Accepted != nil {
			times = append(times, "accepted "+display.Ago(now, *s.Accepted)+" ago")
		}
		if s.Unapplied != "" {
			times = append(times, "not fully applied")
		} else if s.Applied != nil {
			times = append(times, "applied "+display.Ago(now, *s.Applied)+" ago")
		}
		row("Revision", "%s%s", s.Revision, display.InBrackets(times))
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
		row("Subnet", "%s (%s, bridge %s, %s)", display.JoinText(sub.CIDRs), class, sub.Bridge, schema.Plural(sub.Pods, "pod"))
	}
	for _, c := range s.Claims {
		if c.Class != "confirmed" {
			row("Claim", "%s (%s)", c.Subnet, claimStateText(c.Class))
		}
	}
	if s.Overlay.Backend != "" {
		row("Overlay", "%s", overlayText(s.Overlay))
		row("Underlay", "%s, %s", display.OrDash(s.Underlay.Link), display.OrDash(display.JoinText(s.Underlay.Addresses)))
	}
	row("Services", "%d (%d of %d endpoints ready)", s.Services, s.EndpointsReady, s.Endpoints)
	if s.Projects != nil {
		row("Projects", "%s", projects.CountsText(s.Projects))
	}
	if s.Policies != nil {
		row("Policies", "%s", policies.SummaryText(s.Policies))
	}
	if len(s.PartlyIsolated) > 0 {
		row("Not covered", "the other networks of %s", record.JoinNames(s.PartlyIsolated))
	}
	if s.LastDrift != nil {
		row("Drift", "%d repaired (last: %s, %s ago)", s.Drift, s.LastDrift.What, display.Ago(now, s.LastDrift.At))
	}
	if len(s.Dropped) > 0 {
		row("Dropped packets", "%s", DroppedText(s.Dropped))
	}
	row("Daemon", "%s, up %s", s.Version, display.Ago(now, s.Started))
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
		return "revision " + s.Rollout.Revision + " is " + progress.ProbationText(s.Rollout)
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
	"send-error":     "that could not be sent",
}

// DroppedText lists the packets that the node has dropped, by place and reason:
// "3 from unknown peers (port 8285)".
func DroppedText(counts map[string]int) string {
	var out []string
	for _, key := range slices.Sorted(maps.Keys(counts)) {
		n := counts[key]
		text := fmt.Sprintf("%s %d", key, n)
		if place, reason, _ := strings.CutLast(key, " "); place != "" && dropReasons[reason] != "" {
			text = fmt.Sprintf("%d %s (%s)", n, dropReasons[reason], place)
		}
		out = append(out, text)
	}
	return strings.Join(out, ", ")
}

// rejectionText formats the first error of a rejected revision, and the number
// of errors.
func rejectionText(list schema.Diagnostics) string {
	if n := list.Errors(); n > 1 {
		return fmt.Sprintf("%s (first of %d errors)", list.FirstError(), n)
	}
	return cmp.Or(list.FirstError(), "invalid documents")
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

func writePods(w io.Writer, s api.Status, _ time.Time) {
	fmt.Fprintln(w, "POD\tADDRESSES\tREADY\tNETNS\tDEFINED IN\tREASON")
	for _, p := range s.Pods {
		netns := p.Netns
		if p.HostNetwork {
			netns = "(host network)"
		}
		if p.Client != nil {
			netns, p.Reason = "(client)", cmp.Or(p.Reason, sessionText(*p.Client, time.Now()))
		}
		display.Printf(w, "%s/%s\t%s\t%t\t%s\t%s\t%s\n", p.Namespace, p.Name, display.JoinText(p.Addresses), p.Ready, netns, p.Origin, p.Reason)
	}
}

func writeOverlay(w io.Writer, s api.Status, _ time.Time) {
	display.Printf(w, "Overlay:\t%s\n", overlayText(s.Overlay))
	display.Printf(w, "Underlay:\t%s, %s\n", display.OrDash(s.Underlay.Link), display.OrDash(display.JoinText(s.Underlay.Addresses)))
	if len(s.Overlay.Peers) == 0 {
		return
	}
	fmt.Fprintln(w, "\nPEER\tTX PACKETS\tTX BYTES\tRX PACKETS\tRX BYTES")
	for _, p := range s.Overlay.Peers {
		display.Printf(w, "%s\t%d\t%d\t%d\t%d\n", p.Node, p.SentPackets, p.SentBytes, p.ReceivedPackets, p.ReceivedBytes)
	}
}

// writeProblems prints a numbered list of problems, each with its remedy.
func writeProblems(w io.Writer, problems []record.Problem) {
	if len(problems) == 0 {
		return
	}
	fmt.Fprintln(w, "\nProblems:")
	for i, p := range problems {
		if i > 0 && problems[i-1].Critical && !p.Critical {
			fmt.Fprintln(w, "Warnings:")
		}
		display.Printf(w, "  %d. %s\n", i+1, p.What)
		if p.Remedy != "" {
			display.Printf(w, "     Remedy: %s\n", p.Remedy)
		}
	}
}

// sessionText describes the session of a client.
func sessionText(s api.ClientSession, now time.Time) string {
	if s.LastHandshake.IsZero() {
		return "no handshake yet"
	}
	return fmt.Sprintf("last handshake %s ago, from %s", display.Ago(now, s.LastHandshake), s.Endpoint)
}

// rolloutText says what a rollout protects.
func rolloutText(r *api.Rollout) string {
	text := "protects " + strings.Join(r.Protected, ", ")
	if len(r.Protected) == 0 {
		text = "protects no server outside the cluster; see spec.rollout.protect"
	}

	if len(r.Revoked) > 0 {
		text += "; revoked: " + strings.Join(r.Revoked, ", ")
	}
	return text
}

func syncText(s *syncstate.Status, now time.Time) string {
	if s.Fetched.IsZero() {
		return s.Source + " (not fetched yet)"
	}
	return s.Source + " (fetched " + display.Ago(now, s.Fetched) + " ago)"
}
