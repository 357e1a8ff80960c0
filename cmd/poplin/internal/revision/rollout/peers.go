package rollout

import (
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
)

// participants is what the live peers say about one change. Nobody waits for one that has published no verdict.
type participants struct {
	undecided []Peer   // have the change, and do not keep it yet
	lacking   []string // have not received it
	confirmed bool     // one has confirmed it
}

func survey(network string, peers []Peer) participants {
	var out participants
	for _, p := range peers {
		switch v := p.Verdict; {
		case !p.Alive || v.Phase == "":
		case v.Network != network:
			out.lacking = append(out.lacking, p.Name)
		case v.Phase.Settled():
			out.confirmed = out.confirmed || v.Phase == record.PhaseConfirmed
		default:
			out.undecided = append(out.undecided, p)
		}
	}
	return out
}

// refuser returns a peer that keeps all nodes from starting, or nil.
func (ps participants) refuser() *Peer {
	i := slices.IndexFunc(ps.undecided, func(p Peer) bool { return p.Verdict.Phase == record.PhaseRefused })
	if i < 0 || ps.confirmed {
		return nil
	}
	return &ps.undecided[i]
}

// awaited returns the peers that must receive the candidate before any node may apply it.
func (ps participants) awaited(in Input) []string {
	if !in.Together || ps.confirmed {
		return nil
	}
	return ps.lacking
}

// mustWait reports whether a peer keeps this node from starting.
func (ps participants) mustWait(in Input) bool { return ps.refuser() != nil || len(ps.awaited(in)) > 0 }

// await counts how long this node has been waiting for peers to receive the candidate.
func (s State) await(in Input, others participants) State {
	s.awaited = others.awaited(in)

	switch {
	case len(s.awaited) == 0 || s.Phase != record.PhasePreparing:
		s.waited = 0
	case in.Tick:
		s.waited++
	}
	return s
}

// Overdue returns the peers for which this node has waited so long that an operator should know.
func (s State) Overdue() []string {
	if s.waited < startAfter {
		return nil
	}
	return s.awaited
}

// Blocker returns the peer whose refusal a node waits for, or nil.
func Blocker(own record.Verdict, peers []Peer) *Peer {
	if own.Phase != record.PhasePreparing {
		return nil
	}
	return survey(own.Network, peers).refuser()
}

// Behind returns the live nodes, self included, that do not run self's newest change, and will not
// try it by themselves.
func Behind(self Peer, peers []Peer) []Peer {
	nodes := survey(self.Verdict.Network, append([]Peer{self}, peers...))
	hasRefuser := nodes.refuser() != nil

	return slices.DeleteFunc(nodes.undecided, func(p Peer) bool {
		isBlocked := p.Verdict.Phase == record.PhasePreparing && hasRefuser
		return p.Verdict.Phase != record.PhaseFailed && p.Verdict.Phase != record.PhaseRefused && !isBlocked
	})
}
