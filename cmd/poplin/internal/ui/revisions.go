package ui

import (
	"cmp"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/source"
)

// RevisionState is what nodes do with a revision, as it reads after "it is".
type RevisionState string

// The states of a revision.
const (
	Running     RevisionState = "running"
	OnProbation RevisionState = "on probation"
	Unapplied   RevisionState = "not fully applied"
	Rejected    RevisionState = "rejected"
	Refused     RevisionState = "refused by sync"
	HeldBack    RevisionState = "held back"
	RolledBack  RevisionState = "rolled back"
)

func (s RevisionState) level() Level {
	switch s {
	case Running:
		return Good
	case OnProbation, Unapplied:
		return Pending
	}
	return Critical
}

// Revision has the live nodes on which a revision is in the same state.
type Revision struct {
	Revision string        `json:"revision"`
	Subject  string        `json:"subject"` // of the commit, if `poplin sync` on this node has fetched it
	State    RevisionState `json:"state"`
	Level    Level         `json:"level"`
	Nodes    []string      `json:"nodes"`
}

// listRevisions returns which revision runs where, and after those the revisions that nodes do not follow.
func listRevisions(s api.Status) []Revision {
	var revisions []Revision
	for _, p := range append(livePeers(s), asPeer(s)) {
		for state, label := range revisionsOf(p) {
			i := slices.IndexFunc(revisions, func(r Revision) bool { return r.Revision == label && r.State == state })
			if i < 0 {
				i = len(revisions)
				revisions = append(revisions, Revision{Revision: label, Subject: s.Sync.Subject(label), State: state, Level: state.level()})
			}
			revisions[i].Nodes = append(revisions[i].Nodes, p.Name)
		}
	}

	for _, r := range revisions {
		slices.Sort(r.Nodes)
	}

	order := []Level{Good, Pending, Critical}
	slices.SortFunc(revisions, func(a, b Revision) int {
		return cmp.Or(
			slices.Index(order, a.Level)-slices.Index(order, b.Level),
			len(b.Nodes)-len(a.Nodes),
			cmp.Compare(a.Revision, b.Revision),
			cmp.Compare(a.State, b.State),
		)
	})
	return revisions
}

// revisionsOf returns the revision that a node follows, and those that it does not.
func revisionsOf(p api.Peer) map[RevisionState]string {
	labels := map[RevisionState]string{}
	add := func(holds bool, state RevisionState, label string) {
		if holds && label != "" {
			labels[state] = label
		}
	}

	isTrying := p.Rollout.Phase.Applied()
	add(isTrying, OnProbation, p.Revision)
	add(!isTrying && p.Unapplied != "", Unapplied, p.Revision)
	add(!isTrying && p.Unapplied == "", Running, p.Revision)

	add(true, Refused, p.Delivery.Refused.Revision)
	add(p.Delivery.Held != "" || p.Rollout.Phase == record.PhaseRefused, HeldBack, p.Delivery.Offered)
	add(p.Rollout.Phase == record.PhaseFailed, RolledBack, p.Delivery.Offered)
	add(p.Rollout.Phase == record.PhasePreparing || p.Rollout.Phase == record.PhaseReady, OnProbation, p.Delivery.Offered)
	if p.Rejected != nil {
		add(true, Rejected, p.Rejected.Revision)
	}
	return labels
}

// asPeer returns this node with the revisions that it does not follow.
func asPeer(s api.Status) api.Peer {
	p := s.Self()
	p.Delivery.Offered = s.Source.Revision

	if s.Rejected != nil {
		p.Rejected = &record.Rejection{Revision: s.Rejected.Revision}
	}
	if s.HeldBack != nil {
		p.Delivery.Offered, p.Delivery.Held = s.HeldBack.Revision, s.HeldBack.Reason
	}
	if s.Rollout != nil {
		p.Rollout = s.Rollout.Verdict
	}
	if s.Sync != nil && s.Sync.Refused != nil {
		p.Delivery.Refused.Revision = source.Tree{Revision: s.Sync.Refused.Revision}.Label()
	}
	return p
}
