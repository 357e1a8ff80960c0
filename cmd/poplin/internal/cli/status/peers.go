package status

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/text"
)

// maxProblemWidth limits the characters of a problem in the table of peers. JSON has the rest.
const maxProblemWidth = 100

// writeAllNodes is writePeers with a row for this node.
func writeAllNodes(w io.Writer, s api.Status, now time.Time) {
	self := progress.Self(s, now)
	self.State = "self"
	s.Peers = append([]api.Peer{self}, s.Peers...)
	writePeers(w, s, now)
}

func writePeers(w io.Writer, s api.Status, now time.Time) {
	isMesh := slices.ContainsFunc(s.Peers, func(p api.Peer) bool { return p.Path != nil })
	if isMesh {
		fmt.Fprint(w, "PEER\tSTATE\tPATH\tENDPOINT\tROUND TRIP\t")
	} else {
		fmt.Fprint(w, "PEER\tSTATE\t")
	}

	fmt.Fprintln(w, "ADDRESS\tSUBNETS\tMTU\tREVISION\tPODS READY\tLAST SEEN\tVERSION\tMESSAGE")
	for _, p := range s.Peers {
		seen, mtu := "-", "-"
		if p.Seen != nil {
			seen = display.Ago(now, *p.Seen) + " ago"
		}
		if p.MTU > 0 {
			mtu = fmt.Sprint(p.MTU)
		}
		state := p.State
		if p.External {
			state = "external" // nobody checks whether it is alive
		}

		display.Printf(w, "%s\t%s\t", p.Name, state)
		if isMesh {
			writeMeshPath(w, p.Path)
		}
		display.Printf(w, "%s\t%s\t%s\t%s\t%d/%d\t%s\t%s\t%s\n", display.OrDash(p.Address), display.OrDash(display.JoinText(p.Subnets)), mtu,
			display.OrDash(p.Revision), p.PodsReady, p.Pods, seen, display.OrDash(p.Version), withPathReason(peerMessage(s, p), p.Path))
	}
}

// withPathReason adds to a message why a path, which may be nil, is relayed.
func withPathReason(message string, p *api.Path) string {
	if p == nil || p.Reason == "" {
		return message
	}
	return strings.TrimPrefix(message+"; not direct: "+p.Reason, "; ")
}

// writeMeshPath writes the columns of a path, which may be nil.
func writeMeshPath(w io.Writer, p *api.Path) {
	path, endpoint, roundTrip := "-", "-", "-"
	if p != nil {
		path = p.String()
	}
	if p != nil && p.Endpoint.IsValid() {
		endpoint = p.Endpoint.String()
	}
	if p != nil && p.RoundTrip > 0 {
		roundTrip = fmt.Sprintf("%.1f ms", p.RoundTrip*1000)
	}

	display.Printf(w, "%s\t%s\t%s\t", path, endpoint, roundTrip)
}

// peerMessage says the most important thing about a peer.
func peerMessage(s api.Status, p api.Peer) string {
	switch o := progress.Of(p)[0]; {
	case o.State == progress.Rejected:
		return fmt.Sprintf("rejected revision %s: %s", o.Revision, o.Reason)
	case p.NeverJoined:
		return "has not joined yet"
	case p.State == "failed":
		return "its endpoints are not used"
	case p.External:
		return "does not run poplin"
	case p.Stopped:
		return "its daemon does not answer; its endpoints are still used"
	case o.State == progress.Refused:
		return fmt.Sprintf("poplin sync refuses revision %s: %s", o.Revision, o.Reason)
	case p.Delivery.Failure != "":
		return p.Delivery.Failure
	case o.State == progress.HeldBack:
		return fmt.Sprintf("holds back revision %s: %s", o.Revision, o.Reason)
	case o.State == progress.RolledBack:
		return "rolled back: " + o.Reason
	case o.State == progress.OnProbation:
		return "probation: " + o.Reason
	case p.Health.Critical > 0 && o.State != progress.Unapplied:
		return healthMessage(p.Health)
	case p.Revision != "" && p.Digest != s.Digest:
		return "follows another revision"
	case o.State == progress.Unapplied:
		return "has not applied its revision: " + o.Reason
	case p.Silent:
		return "does not answer through the overlay"
	}
	return healthMessage(p.Health)
}

// healthMessage returns the worst problem of a node and the number of the others, or "".
func healthMessage(h record.Health) string {
	message := text.Clip(h.Worst.What, maxProblemWidth)
	if message != "" && !h.Worst.Critical {
		message = "warning: " + message
	}
	if more := h.Critical + h.Warnings - 1; more > 0 {
		message += fmt.Sprintf(" (and %d more)", more)
	}
	return message
}
