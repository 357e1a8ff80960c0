package progress

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// WantedRevision is a revision as the user names it: in full, or by a prefix of its commit.
type WantedRevision string

// shortCommit is the length of an abbreviated commit.
const shortCommit = 7

// CommitIn returns the abbreviated commit in a label of status, or "".
func CommitIn(label string) string {
	if len(label) == shortCommit && strings.Trim(label, "0123456789abcdef") == "" {
		return label // a commit without a branch
	}

	_, commit, _ := strings.Cut(label, "@")
	return commit
}

// Is reports whether a label of status names the revision.
func (w WantedRevision) Is(label string) bool {
	commit := CommitIn(label)
	revision := string(w)
	return label == revision || commit != "" && (strings.HasPrefix(commit, revision) || strings.HasPrefix(revision, commit))
}

// Identifies reports whether one of the labels names the revision. Unlike Is, it takes no shorter commit
// than status shows, so that an empty or mistyped argument cannot accept a revision.
func (w WantedRevision) Identifies(labels ...string) bool {
	if len(w) < shortCommit {
		return w != "" && slices.Contains(labels, string(w))
	}

	return slices.ContainsFunc(labels, w.Is)
}

// lacksRevision reports whether a peer that has the documents of this node has them from another revision.
// A peer that names its revisions in another way never reports this one, so only its documents count.
func lacksRevision(s api.Status, p api.Peer) bool {
	if own, other := CommitIn(s.Revision), CommitIn(p.Revision); own != "" || other != "" {
		return own != "" && other != "" && own != other
	}

	isNamed := func(label string) bool { return !strings.HasPrefix(s.Digest, label) }
	return isNamed(s.Revision) && isNamed(p.Revision) && s.Revision != p.Revision
}

// On returns what a node does with the revision, or the zero value if the node does not report it.
func (w WantedRevision) On(p api.Peer) Outcome {
	return lists.First(Of(p), func(o Outcome) bool { return w.Is(o.Revision) })
}

// Follows reports whether the node has applied a revision, and has confirmed it if it needs
// probation. With all, every alive node must have.
func Follows(s api.Status, revision string, all bool) (bool, string) {
	w := WantedRevision(revision)
	own := w.On(Self(s, time.Now()))
	isCurrent := w.Is(s.Revision) || s.Digest == revision

	switch r := s.Rollout; {
	case r != nil && (w.Is(r.Revision) || s.OnProbation && s.Digest == revision):
		return false, "it is " + cmp.Or(r.Stopped, ProbationText(r))
	case !isCurrent && own.State == HeldBack:
		return false, "the node holds it back: " + own.Reason
	case !isCurrent && own.State == Rejected:
		return false, "the node has rejected it; `poplin status` shows the errors"
	case !isCurrent:
		return false, "the node follows revision " + s.Revision
	case s.OnProbation:
		return false, "it is on probation"
	case s.Unapplied != "":
		return false, "the node has not applied it: " + s.Unapplied
	}

	if ok, missing := InSync(s); !ok && (s.AppliedDigest == "" || s.AppliedDigest != s.Digest || s.Waiting != "") {
		return false, missing
	}

	for _, p := range s.Peers {
		switch {
		case !all || p.State != "alive" || p.External:
		case p.Digest != s.Digest:
			return false, p.Name + " follows revision " + p.Revision + stoppedOn(p, "; ")
		case w.On(p).State == Refused: // it has the same documents, but would refuse later commits too
			return false, p.Name + " refuses it"
		case revision != s.Digest && lacksRevision(s, p):
			return false, p.Name + " follows revision " + p.Revision
		case p.Unapplied != "":
			return false, p.Name + " has not applied it: " + p.Unapplied
		case p.Health.Worst.Critical && p.Health.Worst.Code == "firewall-failed": // no round loads that table
			return false, p.Name + " has not applied it: " + p.Health.Worst.What
		case s.Rollout != nil && p.Rollout.Network == s.Rollout.Confirmed && !p.Rollout.Phase.Settled():
			return false, p.Name + " has not confirmed it"
		}
	}
	return true, ""
}

// ackSpread is how long gossip may take to show an ack on another node, if packets get lost.
const ackSpread = 6 * time.Second

// MayHaveMissedAck reports whether only peers hold a revision back, and may have accepted it just before a wait began.
func MayHaveMissedAck(s api.Status, began time.Time) bool {
	holds := func(p api.Peer) bool { return p.Delivery.Held != "" || p.Rollout.Phase == record.PhaseRefused }
	return s.HeldBack == nil && time.Since(began) < ackSpread && slices.ContainsFunc(s.Peers, holds)
}

// Obstacle returns why waiting for a revision is in vain, or "".
func Obstacle(s api.Status, revision string, all bool) string {
	// Without spec.rollout, a revision that is held back is waited for.
	if reason := RefusalOf(s, revision, all, s.Rollout != nil); reason != "" {
		return reason
	}

	w := WantedRevision(revision)
	for _, p := range NodesWithout(s, w, all) {
		if p.Delivery.Failure != "" && !w.Is(p.Delivery.Offered) {
			return "on " + p.Name + ", " + p.Delivery.Failure
		}
	}
	return ""
}

// NodesWithout returns the live nodes that do not follow a revision: this one, or all.
func NodesWithout(s api.Status, w WantedRevision, all bool) (out []api.Peer) {
	for _, p := range append([]api.Peer{Self(s, time.Now())}, s.Peers...) {
		if p.State == "alive" && (all || p.Name == s.Node) && !w.Is(p.Revision) {
			out = append(out, p)
		}
	}
	return out
}

// RefusalOf returns why a node has decided against a revision, or "".
func RefusalOf(s api.Status, revision string, all, countsHeld bool) string {
	w := WantedRevision(revision)

	if r := s.Rollout; r != nil && r.Stopped != "" && (w.Is(r.Revision) || w.Is(r.Since)) {
		return "it is " + r.Stopped
	}

	for _, p := range NodesWithout(s, w, all) {
		switch o := w.On(p); {
		case o.State == Rejected:
			return p.Name + " has rejected it: " + o.Reason
		case o.State == Refused:
			return "poplin sync on " + p.Name + " refuses it: " + o.Reason
		case o.State == HeldBack && countsHeld:
			return p.Name + " holds it back: " + o.Reason
		case o.State == RolledBack:
			return p.Name + " has rolled it back: " + o.Reason
		}
	}
	return ""
}

// ProbationText says how far a pending change is, after "it is".
func ProbationText(r *api.Rollout) string {
	text := "on probation: "
	switch r.Phase {
	case record.PhaseRefused:
		return "held back: " + r.Reason
	case record.PhasePreparing:
		text += "testing the network without the change first"
	case record.PhaseReady:
		text += "waiting until the other nodes are ready"
	case record.PhasePassed:
		text += "waiting until the other nodes have passed"
	default:
		text += "being tested"
	}

	if r.Attempt > 1 {
		text += fmt.Sprintf(" (attempt %d; before, %s)", r.Attempt, r.Reason)
	}
	return text
}

// stoppedOn says, after a separator, why a node does not take a newer revision. It returns "" if nothing has stopped one.
func stoppedOn(p api.Peer, separator string) string {
	switch o := Of(p)[0]; o.State {
	case Rejected, Refused, HeldBack, RolledBack:
		return fmt.Sprintf("%srevision %s is %s: %s", separator, o.Revision, o.State, o.Reason)
	}
	return ""
}

// InSync reports whether the node is in sync with its documents, or else why not.
func InSync(s api.Status) (bool, string) {
	if s.Waiting != "" {
		return false, "the node is waiting for " + s.Waiting
	}

	missing := "the node is not in sync"
	if s.HeldBack != nil || s.Rollout != nil && s.Rollout.Stopped != "" { // a node that rejects a revision stays in sync
		self := Self(s, time.Now())
		self.Rejected, self.Delivery.Refused = nil, record.Rejection{}
		missing += stoppedOn(self, ": ")
	}
	return s.InSync, missing
}

func HasPod(s api.Status, name schema.Name) (bool, string) {
	for _, p := range s.Pods {
		if p.Namespace == name.Namespace && p.Name == name.Name {
			// An interface is enough: what makes the pod ready may wait for this.
			return p.Up || p.Ready, fmt.Sprintf("pod %s has no interface yet", name)
		}
	}
	if s.Waiting != "" {
		return InSync(s)
	}
	return false, fmt.Sprintf("pod %s is not on this node", name)
}
