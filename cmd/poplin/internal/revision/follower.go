// Package revision decides which revision of the documents a node follows.
package revision

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// Follower selects the revision that the node follows: the last valid one of its
// cluster that neither the guards nor the check of the host hold back. If probation
// is enabled, a change of the network must also be confirmed.
type Follower struct {
	log       *slog.Logger
	parser    *parser.Parser
	stateDir  string
	subjects  guard.Subjects
	checkHost func(current, next *schema.Config) guard.Reasons
	// signalRevocation is that of SetRevocationSignal.
	signalRevocation func()

	mu             sync.Mutex
	current        *Revision // the confirmed revision
	probation      probation
	history        savedHistory
	rejected       *api.Rejected
	rejectedDigest string // digest of the rejected tree
	held           *heldRevision
	lastHeld       *Revision // the newest valid revision if that was held back; it outlasts invalid ones
	source         source.Snapshot
	copyProblem    string // problem with the last good copy, or ""
	unsaved        *source.Tree
	fallback       fallback
	upToDate       bool // a tree of the source was accepted since the start
	linksUnknown   bool // the restored copy is from a release that did not save its dangling links

	writeMu sync.Mutex  // held while the copy is written; locked before mu
	written source.Tree // the last good copy on disk; guarded by writeMu
	// writtenLinks are the dangling links on disk, or nil if that file is missing; guarded by writeMu
	writtenLinks []string
}

// heldRevision is a revision that waits for an acknowledgement.
type heldRevision struct {
	admission.Decision
	next  *Revision
	tree  source.Tree
	since string // the first revision that was held back for the same reasons
}

// isByHost reports whether the revision would harm this host.
func (h *heldRevision) isByHost() bool { return len(h.HeldBack.Of(guard.Host)) > 0 }

// NewFollower returns a follower that keeps the last good copy in stateDir.
func NewFollower(log *slog.Logger, stateDir string, subjects guard.Subjects) *Follower {
	return &Follower{
		log: log, parser: parser.New(), stateDir: stateDir, subjects: subjects, source: source.Snapshot{State: source.StateWaiting},
		signalRevocation: func() {},
	}
}

// Offer processes a snapshot from the source, and reports whether a new round is
// necessary. Only one goroutine may call it.
func (f *Follower) Offer(s source.Snapshot) bool {
	started := time.Now()
	tree := s.Tree
	known, changed := f.handleKnown(s)
	if known {
		return changed
	}
	// Parsing a large tree takes seconds. Do not block status meanwhile.
	config, diagnostics := f.parser.Parse(tree.Files)
	f.mu.Lock()
	defer f.mu.Unlock()
	if s.State == source.StateOK && f.parser.Counts().Documents == 0 && !anyInFile(diagnostics) {
		f.source.State = source.StateEmpty
		f.source.Problem = fmt.Sprintf("%v: there are no documents in %s", source.ErrEmpty, tree.Resolved)
		return false
	}
	if config == nil {
		return f.reject(tree, diagnostics)
	}

	next := &Revision{Config: config, ID: tree.Label(), Digest: tree.Digest, Files: tree.Files, Accepted: time.Now(), Offered: started}
	decision := f.decide(next)
	decision.HeldBack = append(f.checkLinks(tree), decision.HeldBack...)
	switch {
	case len(decision.Errors) > 0:
		f.reject(tree, append(decision.Errors, diagnostics...))
	case len(decision.HeldBack) > 0:
		f.hold(&heldRevision{Decision: decision, next: next, tree: tree})
	default:
		f.accept(next, tree, decision.Network)
	}
	return true
}

func (f *Follower) hold(h *heldRevision) {
	entry := f.describe(h.next)

	h.since = h.next.ID
	if f.held != nil && f.held.HeldBack.String() == h.HeldBack.String() {
		h.since = f.held.since
	}

	f.revokeHeld(h.next)
	f.withdrawUnless(h.Network)

	f.lastHeld = h.next
	f.held, f.rejected = h, nil
	f.record(entry, api.OutcomeHeldBack, h.HeldBack.String())
	f.log.Warn("revision held back", "revision", h.next.ID, "reason", h.HeldBack.String())
}

// handleKnown handles a snapshot without a tree or with a known one.
func (f *Follower) handleKnown(s source.Snapshot) (known, changed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.source = s
	hasNewLinks := len(f.checkLinks(s.Tree)) > 0 // the digest does not cover links
	switch digest := s.Tree.Digest; {
	case digest == "":
		return true, false
	case f.current != nil && f.current.Digest == digest && !hasNewLinks:
		return true, f.relabel(s.Tree)
	case f.probation.candidate.revision != nil && f.probation.candidate.revision.Digest == digest && !hasNewLinks:
		return true, f.relabelCandidate(s.Tree)
	case f.held != nil && f.held.next.Digest == digest && slices.Equal(f.held.tree.Dangling, s.Tree.Dangling):
		changed = f.held.next.ID != s.Tree.Label()
		f.held.next, f.held.tree = labelled(f.held.next, s.Tree), s.Tree
		return true, changed
	case f.rejected != nil && f.rejectedDigest == digest:
		changed = f.rejected.Revision != s.Tree.Label()
		f.rejected = &api.Rejected{Revision: s.Tree.Label(), Diagnostics: f.rejected.Diagnostics}
		return true, changed
	}
	return false, false
}

// relabel handles a tree with the content of the confirmed revision: another commit, or
// a return from a revision that was rejected, held back or not confirmed.
func (f *Follower) relabel(tree source.Tree) bool {
	p := f.probation
	next := labelled(f.current, tree)
	isReturn := f.rejected != nil || f.held != nil || p.candidate.revision != nil || len(p.revoked) > 0
	changed := isReturn || next != f.current

	entry := f.describe(next)
	f.withdrawUnless("")
	if isReturn || len(f.history.log) == 0 || f.history.log[0].Digest != next.Digest && changed {
		f.record(entry, api.OutcomeApplied, "")
	}

	f.rejected, f.held = nil, nil
	f.lastHeld = nil
	f.keep(next, tree)
	return changed
}

// relabelCandidate is relabel for the content of the candidate.
func (f *Follower) relabelCandidate(tree source.Tree) bool {
	candidate := f.probation.candidate.revision
	next := labelled(candidate, tree)
	if next == candidate && f.rejected == nil && f.held == nil {
		return false
	}

	f.lastHeld = nil
	f.stage(next, tree, f.probation.network)
	return true
}

// labelled returns a revision with the label of a tree that has its content.
func labelled(r *Revision, tree source.Tree) *Revision {
	if r.ID != tree.Label() {
		r = new(*r)
		r.ID = tree.Label()
	}
	return r
}

func (f *Follower) reject(tree source.Tree, diagnostics schema.Diagnostics) bool {
	f.rejectedDigest = tree.Digest
	f.rejected, f.held = &api.Rejected{Revision: tree.Label(), Diagnostics: diagnostics}, nil
	f.record(api.HistoryEntry{Time: time.Now(), Revision: tree.Label(), Digest: tree.Digest}, api.OutcomeRejected, diagnostics.FirstError())
	f.log.Warn("revision rejected", "revision", tree.Label(), "errors", diagnostics.Errors(), "first", diagnostics.FirstError())
	return true
}

// keep makes a revision the confirmed one.
func (f *Follower) keep(next *Revision, tree source.Tree) {
	f.current = next
	f.probation = probation{node: f.probation.node}
	f.copyProblem, f.unsaved, f.upToDate = "", &tree, true
	f.fallback.tree = tree
	f.linksUnknown = false
}

// accept takes a revision that nothing holds back. network is that of its admission.Decision.
func (f *Follower) accept(next *Revision, tree source.Tree, network string) {
	f.lastHeld = nil

	entry := f.describe(next)
	if entry.Network = network; entry.Network != "" {
		f.stage(next, tree, entry.Network)
		f.record(entry, api.OutcomeProbation, "")
		return
	}

	f.withdrawUnless("")
	f.record(entry, api.OutcomeApplied, "")
	f.rejected, f.held = nil, nil
	f.keep(next, tree)
	f.log.Info("revision accepted", "revision", next.ID, "digest", next.Digest, "files", next.Config.Files, "documents", next.Config.Documents)

	for kind := range next.Config.Ignored {
		if strings.HasSuffix(kind, ".poplin") {
			f.log.Warn("documents of an unknown kind are ignored; if a newer release added it, upgrade Poplin", "kind", kind)
		}
	}
}

// Acknowledge accepts the revision that is held back, named by its identifier, commit or
// digest.
func (f *Follower) Acknowledge(id string) error {
	if err := f.acceptHeld(id); err != nil {
		return err
	}
	f.Save() // so that a restart does not hold it back again
	return nil
}

func (f *Follower) acceptHeld(id string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.held == nil:
		return fmt.Errorf("no revision is held back")
	case !progress.WantedRevision(id).Identifies(f.held.next.ID, f.held.since, f.held.next.Digest, f.held.tree.Revision):
		return fmt.Errorf("revision %s is held back, not %s", f.held.next.ID, id)
	}
	f.accept(f.held.next, f.held.tree, f.held.Network)
	return nil
}

// CatchUp accepts the revision that is held back if this node was off while its
// peers accepted it. digests are those of the revisions that live peers follow.
// On a node that was running, the revision still has to be acknowledged.
func (f *Follower) CatchUp(digests []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.held == nil || f.upToDate || f.held.isByHost() || len(f.checkLinks(f.held.tree)) > 0 {
		return
	}
	same := lists.Count(digests, func(digest string) bool { return digest == f.held.next.Digest })
	if 2*same > len(digests) {
		f.log.Info("most peers follow the revision that was held back", "revision", f.held.next.ID)
		f.accept(f.held.next, f.held.tree, f.held.Network)
	}
}

// SetCurrent accepts a revision without the checks of Offer.
func (f *Follower) SetCurrent(next *Revision) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current = next
}

// Current returns the revision that the node follows, or nil.
func (f *Follower) Current() *Revision {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.running()
}

// State describes the documents for status.
type State struct {
	Current  *Revision
	Rejected *api.Rejected
	Held     *api.HeldBack
	Source   source.Snapshot
	Problem  string
	// RevokesClients says that a later revision than Current has removed clients, which are out already.
	RevokesClients bool
	// Unrevoked are the nodes that Held removes or gives another key, and that stay as they are until its acknowledgement.
	Unrevoked []string
}

// Waiting says which documents the node needs while there is no revision.
func (s State) Waiting() string {
	if s.Rejected != nil {
		return "valid documents: " + s.Rejected.Diagnostics.FirstError()
	}
	if s.Held != nil {
		return "documents that fit this host: revision " + s.Held.Revision + " is held back"
	}
	return "documents: " + cmp.Or(s.Source.Problem, string(s.Source.State))
}

// State returns a snapshot.
func (f *Follower) State() State {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := State{Current: f.running(), Rejected: f.rejected, Source: f.source, Problem: f.copyProblem}
	s.RevokesClients = f.current != nil && len(f.probation.revoked.Clients(f.current.Config)) > 0
	if f.held != nil {
		s.Unrevoked = f.unrevoked()
		s.Held = &api.HeldBack{Revision: f.held.next.ID, Reason: f.held.HeldBack.String(), ByHost: f.held.isByHost()}
		if f.held.since != f.held.next.ID {
			s.Held.Since = f.held.since
		}
	}
	return s
}

// anyInFile reports whether any of the diagnostics refers to a file.
func anyInFile(diagnostics []schema.Diagnostic) bool {
	return slices.ContainsFunc(diagnostics, func(d schema.Diagnostic) bool { return d.File != "" })
}

// Revision is a valid state of the documents. Its Config is as parsed, with two exceptions: the revision
// that Follower.Current returns has the revocations of a pending change, and that of round.Inputs has
// the containers of all nodes among its pods.
type Revision struct {
	Config   *schema.Config
	ID       string // for display: main@4f2c9e1
	Digest   string
	Files    []schema.File
	Accepted time.Time
	// Offered is when the source delivered the snapshot, or zero.
	Offered time.Time
	// Fallback has the confirmed documents while this revision is on probation, or is nil. The node
	// may still return to them, so it must do nothing that it cannot undo.
	Fallback *schema.Config
}

// documents returns a revision as parsed in the form that admission takes.
func (r *Revision) documents() admission.Documents {
	return admission.Documents{Config: r.Config, Digest: r.Digest}
}
