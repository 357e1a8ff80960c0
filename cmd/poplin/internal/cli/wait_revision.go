package cli

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout/progress"
	"github.com/poplin-net/poplin/overlay/record"
)

// wantedRevision is a revision as the user names it: in full, or by a prefix of its commit.
type wantedRevision string

// commitIn returns the abbreviated commit in a label of status, or "".
func commitIn(label string) string {
	if len(label) == 7 && strings.Trim(label, "0123456789abcdef") == "" {
		return label // a commit without a branch
	}

	_, commit, _ := strings.Cut(label, "@")
	return commit
}

// is reports whether a label of status names the revision.
func (w wantedRevision) is(label string) bool {
	commit := commitIn(label)
	revision := string(w)
	return label == revision || commit != "" && (strings.HasPrefix(commit, revision) || strings.HasPrefix(revision, commit))
}

// lacksRevision reports whether a peer that has the documents of this node has them from another revision.
// A peer that names its revisions in another way never reports this one, so only its documents count.
func lacksRevision(s api.Status, p api.Peer) bool {
	if own, other := commitIn(s.Revision), commitIn(p.Revision); own != "" || other != "" {
		return own != "" && other != "" && own != other
	}

	isNamed := func(label string) bool { return !strings.HasPrefix(s.Digest, label) }
	return isNamed(s.Revision) && isNamed(p.Revision) && s.Revision != p.Revision
}

// on returns what a node does with the revision, or the zero value if the node does not report it.
func (w wantedRevision) on(p api.Peer) progress.Outcome {
	for _, o := range progress.Of(p) {
		if w.is(o.Revision) {
			return o
		}
	}
	return progress.Outcome{}
}

// follows reports whether the node has applied a revision, and has confirmed it if it needs
// probation. With all, every alive node must have.
func follows(s api.Status, revision string, all bool) (bool, string) {
	w := wantedRevision(revision)
	own := w.on(progress.Self(s, time.Now()))
	isCurrent := w.is(s.Revision) || s.Digest == revision

	switch r := s.Rollout; {
	case r != nil && (w.is(r.Revision) || s.OnProbation && s.Digest == revision):
		return false, "it is " + cmp.Or(r.Stopped, probationText(r))
	case !isCurrent && own.State == progress.HeldBack:
		return false, "the node holds it back: " + own.Reason
	case !isCurrent && own.State == progress.Rejected:
		return false, "the node has rejected it; `poplin status` shows the errors"
	case !isCurrent:
		return false, "the node follows revision " + s.Revision
	case s.OnProbation:
		return false, "it is on probation"
	case s.Unapplied != "":
		return false, "the node has not applied it: " + s.Unapplied
	}

	if ok, missing := inSync(s); !ok && (s.AppliedDigest == "" || s.AppliedDigest != s.Digest || s.Waiting != "") {
		return false, missing
	}

	for _, p := range s.Peers {
		switch {
		case !all || p.State != "alive" || p.External:
		case p.Digest != s.Digest:
			return false, p.Name + " follows revision " + p.Revision
		case w.on(p).State == progress.Refused: // it has the same documents, but would refuse later commits too
			return false, p.Name + " refuses it"
		case revision != s.Digest && lacksRevision(s, p):
			return false, p.Name + " follows revision " + p.Revision
		case p.Unapplied != "":
			return false, p.Name + " has not applied it: " + p.Unapplied
		case s.Rollout != nil && p.Rollout.Network == s.Rollout.Confirmed && !p.Rollout.Phase.Settled():
			return false, p.Name + " has not confirmed it"
		}
	}
	return true, ""
}

// ackSpread is how long gossip may take to show an ack on another node, if packets get lost.
const ackSpread = 6 * time.Second

// mayHaveMissedAck reports whether only peers hold a revision back, and may have accepted it just before a wait began.
func mayHaveMissedAck(s api.Status, began time.Time) bool {
	holds := func(p api.Peer) bool { return p.Delivery.Held != "" || p.Rollout.Phase == record.PhaseRefused }
	return s.HeldBack == nil && time.Since(began) < ackSpread && slices.ContainsFunc(s.Peers, holds)
}

// obstacle returns why waiting for a revision is in vain, or "".
func obstacle(s api.Status, revision string, all bool) string {
	// Without spec.rollout, a revision that is held back is waited for.
	if reason := refusalOf(s, revision, all, s.Rollout != nil); reason != "" {
		return reason
	}

	w := wantedRevision(revision)
	for _, p := range nodesWithout(s, w, all) {
		if p.Delivery.Failure != "" && !w.is(p.Delivery.Offered) {
			return "on " + p.Name + ", " + p.Delivery.Failure
		}
	}
	return ""
}

// nodesWithout returns the live nodes that do not follow a revision: this one, or all.
func nodesWithout(s api.Status, w wantedRevision, all bool) (out []api.Peer) {
	for _, p := range append([]api.Peer{progress.Self(s, time.Now())}, s.Peers...) {
		if p.State == "alive" && (all || p.Name == s.Node) && !w.is(p.Revision) {
			out = append(out, p)
		}
	}
	return out
}

// refusalOf returns why a node has decided against a revision, or "".
func refusalOf(s api.Status, revision string, all, countsHeld bool) string {
	w := wantedRevision(revision)

	if r := s.Rollout; r != nil && r.Stopped != "" && (w.is(r.Revision) || w.is(r.Since)) {
		return "it is " + r.Stopped
	}

	for _, p := range nodesWithout(s, w, all) {
		switch o := w.on(p); {
		case o.State == progress.Rejected:
			return p.Name + " has rejected it: " + o.Reason
		case o.State == progress.Refused:
			return "poplin sync on " + p.Name + " refuses it: " + o.Reason
		case o.State == progress.HeldBack && countsHeld:
			return p.Name + " holds it back: " + o.Reason
		case o.State == progress.RolledBack:
			return p.Name + " has rolled it back: " + o.Reason
		}
	}
	return ""
}
