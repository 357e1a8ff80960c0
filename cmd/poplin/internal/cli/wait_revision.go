package cli

import (
	"cmp"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/overlay/record"
)

// wantedRevision is a revision as the user names it: in full, or by a prefix of its commit.
type wantedRevision string

// is reports whether a label of status names the revision.
func (w wantedRevision) is(label string) bool {
	_, commit, found := strings.Cut(label, "@")
	if len(label) == 7 && strings.Trim(label, "0123456789abcdef") == "" {
		commit, found = label, true // a commit without a branch
	}

	revision := string(w)
	return label == revision || found && commit != "" && (strings.HasPrefix(commit, revision) || strings.HasPrefix(revision, commit))
}

// follows reports whether the node has applied a revision, and has confirmed it if it needs
// probation. With all, every alive node must have.
func follows(s api.Status, revision string, all bool) (bool, string) {
	w := wantedRevision(revision)
	if r := s.Rollout; r != nil && (w.is(r.Revision) || s.OnProbation && s.Digest == revision) {
		return false, "it is " + cmp.Or(r.Stopped, probationText(r))
	}

	if !w.is(s.Revision) && s.Digest != revision {
		switch {
		case s.HeldBack != nil && w.is(s.HeldBack.Revision):
			return false, "the node holds it back: " + s.HeldBack.Reason
		case s.Rejected != nil && w.is(s.Rejected.Revision):
			return false, "the node has rejected it; `poplin status` shows the errors"
		}
		return false, "the node follows revision " + s.Revision
	}

	if s.OnProbation {
		return false, "it is on probation"
	}
	if s.Unapplied != "" {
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
		case w.is(p.Delivery.Refused.Revision): // it has the same documents, but would refuse later commits too
			return false, p.Name + " refuses it"
		case p.Unapplied != "":
			return false, p.Name + " has not applied it: " + p.Unapplied
		case s.Rollout != nil && p.Rollout.Network == s.Rollout.Confirmed && !p.Rollout.Phase.Settled():
			return false, p.Name + " has not confirmed it"
		}
	}
	return true, ""
}

// obstacle returns why waiting for a revision is in vain, or "".
func obstacle(s api.Status, revision string, all bool) string {
	w := wantedRevision(revision)

	if r := s.Rollout; r != nil && r.Stopped != "" && (w.is(r.Revision) || w.is(r.Since)) {
		return "it is " + r.Stopped
	}

	self := api.Peer{Name: s.Node, Revision: s.Revision, Delivery: report.SyncDelivery(s.Sync, time.Now())}
	self.Delivery.Offered = s.Source.Revision
	if s.Rejected != nil {
		self.Rejected = &record.Rejection{Revision: s.Rejected.Revision, Error: rejectionText(s.Rejected.Diagnostics)}
	}
	if s.HeldBack != nil && s.HeldBack.Revision == s.Source.Revision { // otherwise the node is still reading the new one
		self.Delivery.Held = s.HeldBack.Reason
	}

	reason := w.obstacleOn(self, s.Rollout != nil)
	for _, p := range s.Peers {
		if reason == "" && all && p.State == "alive" {
			reason = w.obstacleOn(p, s.Rollout != nil)
		}
	}
	return reason
}

// obstacleOn is obstacle for one node. Without spec.rollout, a revision that is held back is waited for.
func (w wantedRevision) obstacleOn(p api.Peer, hasRollout bool) string {
	d := p.Delivery
	switch {
	case w.is(p.Revision):
	case p.Rejected != nil && w.is(p.Rejected.Revision):
		return p.Name + " has rejected it: " + p.Rejected.Error
	case w.is(d.Refused.Revision):
		return "poplin sync on " + p.Name + " refuses it: " + d.Refused.Error
	case !w.is(d.Offered):
		if d.Failure != "" {
			return "on " + p.Name + ", " + d.Failure
		}
	case d.Held != "" && hasRollout:
		return p.Name + " holds it back: " + d.Held
	case p.Rollout.Phase == record.PhaseFailed:
		return p.Name + " has rolled it back: " + p.Rollout.Reason
	}
	return ""
}
