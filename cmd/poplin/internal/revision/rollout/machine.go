// Package rollout decides whether a change of the network stays. It is pure: the daemon calls
// Step with what it knows, runs the checks that Checks returns, and publishes the Verdict.
//
//	preparing ──▶ ready ──▶ trying ──▶ passed ──▶ confirmed
//	  ▲   ▲                    │          │
//	  │   └── first failure ───┴──────────┴── later failure ──▶ failed
//	  ▼
//	refused
//
// A node goes back when its own checks fail, so it needs no message from anybody. It tells the
// others by counting the attempt up, and they join the highest attempt that they see. A node that
// sees the change confirmed elsewhere decides alone.
//
// Time is counted in ticks, one for each time that the results of the checks are read. A stalled
// process thus has no evidence for or against a change. A restart fails the attempt in any phase
// that has applied the change: the node then needs no saved copy of it.
package rollout

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
)

// Durations in ticks. A tick is a second, except in tests.
const (
	failAfter      = 10 // of one failing check
	refusedAfter   = 2  // of a peer's refusal while the change is applied. A peer that returns has an outdated verdict at first
	passAfter      = 15 // of passing checks
	undecidedAfter = 40
	verdictAfter   = 45 // from this node's start until all others have passed
	startAfter     = 30 // of waiting for nodes that are not ready
	restAfter      = 15 // from going back until the next baseline
	patience       = 5  // with a check that fails before the change, so that one lost probe does not switch it off
	recoverAfter   = 20 // of waiting for the checks of the last baseline, after that rest
)

// attempts is how often a change is tried, because a peer may die during one attempt.
const attempts = 2

// State is a node's part in a rollout.
type State struct {
	record.Verdict
	// Baseline has the checks that passed before the last attempt.
	Baseline []Check `json:"baseline,omitempty"`
	// Alone says that the last attempt began after another node had confirmed the change.
	Alone bool `json:"alone,omitempty"`

	ticks    int   // since the node began to prepare, became ready, or applied the change
	rest     int   // ticks until the network has recovered from going back
	streak   int   // ticks in which all checks passed
	refusals int   // ticks in a row in which a peer refused the applied change
	losses   []int // ticks in a row in which each check of the baseline failed

	awaited []string // peers that lack a change which all must apply together
	waited  int      // ticks in a row with such peers
}

// Input is what a node knows at one moment.
type Input struct {
	Self string
	// Confirmed is the network digest of the confirmed revision. Candidate is that of a newer
	// revision that needs probation, or "".
	Confirmed, Candidate string
	// Extended is the digest of the former confirmed revision, if the step from there to Confirmed was Harmless, or "".
	Extended string
	// Refusal says why this node holds the candidate back, or is "".
	Refusal string
	// Forced says that the candidate asks to skip its probation.
	Forced bool
	// Together says that nodes with and without the candidate cannot gossip, so that none may start without the others.
	Together bool
	// Joined says that Peers is complete.
	Joined bool
	// Peers are the other nodes that run a daemon and are not revoked, sorted by name.
	Peers     []Peer
	Protected []string

	// Tick says that a tick has passed. Only then are the Results read.
	Tick bool
	// Results has the outcome of the last probe of each check: nil if it passed. A check without
	// an outcome so far is missing.
	Results map[Check]error
}

// Peer is another node.
type Peer struct {
	Name    string
	Alive   bool
	Verdict record.Verdict
}

// Step returns the next state. The node must run the candidate while the phase is Applied, and
// keep it once the phase is Settled.
func Step(s State, in Input) State {
	if in.Tick {
		s.ticks++
		s.rest = max(s.rest-1, 0)
	}

	if s.Network != cmp.Or(in.Candidate, in.Confirmed) || s.Phase.Settled() != (in.Candidate == "") {
		s = s.begin(in)
	}
	if s.Phase.Settled() {
		if s.rest == 0 {
			s.Baseline = nil
		}
		return s
	}

	others := survey(s.Network, in.Peers)
	s = s.follow(others).refuse(in.Refusal).await(in, others)
	if s.mayForce(in, others) {
		return State{Verdict: record.Verdict{Network: s.Network, Phase: record.PhaseAdopted}}
	}

	switch s.Phase {
	case record.PhasePreparing:
		return s.prepare(in, others)
	case record.PhaseReady:
		return s.start(in, others)
	case record.PhaseTrying, record.PhasePassed:
		return s.judge(in, others)
	}
	return s
}

// NeedsTicks reports whether the state can change by time alone.
func (s State) NeedsTicks() bool {
	return s.rest > 0 || s.Phase == record.PhasePreparing || s.Phase == record.PhaseReady || s.Phase.Applied()
}

// Restart returns the state in which a daemon continues after it has loaded s.
func Restart(s State, self string) State {
	switch {
	case s.Phase.Applied():
		return s.Fail("the daemon of " + self + " was restarted")
	case s.Phase == record.PhaseReady:
		return s.enter(record.PhasePreparing)
	}
	return s
}

// Fail ends the attempt.
func (s State) Fail(reason string) State {
	s.Reason = reason
	s.IsCause = false
	if s.Attempt >= attempts {
		return s.enter(record.PhaseFailed)
	}
	return s.Retry()
}

// Retry begins another attempt, which the other nodes join.
func (s State) Retry() State {
	s.Attempt++
	return s.enter(record.PhasePreparing)
}

// enter goes to a phase in which the change is not applied.
func (s State) enter(phase record.Phase) State {
	if s.Phase.Applied() {
		s.rest = restAfter
	}

	s.Phase = phase
	s.ticks = 0
	return s
}

// begin forgets the last change. Its baseline stays, so that its damage does not become the next one.
// A harmless change keeps a confirmation, on which a node that has missed both changes relies.
func (s State) begin(in Input) State {
	settled := record.PhaseAdopted
	if s.Phase == record.PhaseConfirmed && s.Network == in.Extended {
		settled = record.PhaseConfirmed
	}

	s = s.enter(record.PhasePreparing)
	s.Alone = false
	s.waited = 0

	s.Verdict = record.Verdict{Network: in.Candidate, Phase: record.PhasePreparing, Attempt: 1}
	if in.Candidate == "" {
		s.Verdict = record.Verdict{Network: in.Confirmed, Phase: settled}
	}
	return s
}

// follow joins the highest attempt of the other nodes, and its failure.
func (s State) follow(others participants) State {
	if others.confirmed {
		if s.Phase == record.PhaseFailed && !s.Alone {
			s = s.Retry()
			s.Alone = true
		}
		return s
	}

	for _, p := range others.undecided {
		v := p.Verdict
		switch {
		case v.Phase == record.PhaseFailed && v.Attempt >= s.Attempt && (v.Attempt > s.Attempt || s.Phase != record.PhaseFailed):
			s = s.enter(record.PhaseFailed)
		case v.Attempt > s.Attempt:
			s = s.enter(record.PhasePreparing)
		case v.Attempt == s.Attempt && v.Phase == s.Phase && v.IsCause && !s.IsCause: // it explains what this node has lost
		default:
			continue
		}
		s.Attempt, s.Reason, s.IsCause = v.Attempt, v.Reason, v.IsCause
	}
	return s
}

// refuse enters and leaves the phase refused.
func (s State) refuse(refusal string) State {
	switch {
	case refusal != "" && s.Phase != record.PhaseFailed:
		s = s.enter(record.PhaseRefused)
		s.Reason, s.IsCause = refusal, false
	case refusal == "" && s.Phase == record.PhaseRefused:
		s = s.enter(record.PhasePreparing)
		s.Reason = ""
	}
	return s
}

// mayForce reports whether the node skips the probation. If others have the change on probation, the
// annotation is from an earlier commit, which this node has missed.
func (s State) mayForce(in Input, others participants) bool {
	isNew := s.Attempt == 1 && (s.Phase == record.PhasePreparing || s.Phase == record.PhaseReady)
	knowsPeers := in.Joined || s.ticks >= patience || s.Phase == record.PhaseReady
	onProbation := slices.ContainsFunc(others.undecided, func(p Peer) bool { return p.Verdict.Phase != record.PhaseRefused })
	return in.Forced && isNew && knowsPeers && !onProbation
}

// prepare takes the baseline.
func (s State) prepare(in Input, others participants) State {
	if s.rest > 0 || others.mustWait(in) {
		s.ticks = 0
		return s
	}
	if !in.Tick {
		return s
	}

	s.Alone = others.confirmed
	candidates := s.candidates(in)
	passing, pending := in.passing(candidates)
	missing := s.unrecovered(in, passing)
	if s.ticks < patience && len(passing) < len(candidates) {
		return s
	}
	if s.ticks < recoverAfter && (pending || len(missing) > 0 || !in.Joined) {
		return s
	}

	// Only a dead peer may drop out. Otherwise the damage of the first attempt would pass as normal.
	missing = slices.DeleteFunc(missing, func(c Check) bool { return c.isPeer() && !in.isAlive(c.Target) })
	if s.Attempt == attempts && len(missing) > 0 {
		return s.Fail(fmt.Sprintf("%s %s, and going back did not repair that", in.Self, missing[0].loss()))
	}

	s.Baseline = passing
	return s.enter(record.PhaseReady)
}

// start applies the change when the other nodes are ready. It waits for at least one tick, so
// that they learn that this node is ready before the change can cut it off.
func (s State) start(in Input, others participants) State {
	if others.mustWait(in) {
		return s.enter(record.PhasePreparing)
	}

	allReady := len(others.lacking) == 0 && !slices.ContainsFunc(others.undecided, func(p Peer) bool {
		return p.Verdict.Attempt != s.Attempt || p.Verdict.Phase != record.PhaseReady
	})
	started := slices.ContainsFunc(others.undecided, func(p Peer) bool {
		return p.Verdict.Attempt == s.Attempt && p.Verdict.Phase.Applied()
	})
	if !started && !others.confirmed && (!allReady || s.ticks == 0) && s.ticks < startAfter {
		return s
	}

	s.Phase = record.PhaseTrying
	s.ticks = 0
	s.streak = 0
	s.refusals = 0
	s.losses = make([]int, len(s.Baseline))
	return s
}

// judge reads the checks while the change is applied.
func (s State) judge(in Input, others participants) State {
	if p := others.refuser(); p == nil {
		s.refusals = 0
	} else if in.Tick {
		if s.refusals++; s.refusals >= refusedAfter {
			return s.Fail(p.Name + " holds it back: " + p.Verdict.Reason)
		}
	}

	if in.Tick {
		s = s.count(in)
	}
	if slices.Contains(s.losses, failAfter) {
		return s.blame(in)
	}
	if s.Phase == record.PhaseTrying && s.streak < passAfter && s.ticks >= undecidedAfter {
		return s.Fail(in.Self + " did not pass its checks for long enough")
	}

	if s.streak >= passAfter {
		s.Phase = record.PhasePassed
	}
	if s.Phase != record.PhasePassed {
		return s
	}

	late := slices.IndexFunc(others.undecided, func(p Peer) bool {
		return p.Verdict.Attempt != s.Attempt || p.Verdict.Phase != record.PhasePassed
	})
	switch {
	case others.confirmed || late < 0 && s.isClean():
		return s.confirm()
	case late >= 0 && s.ticks >= verdictAfter:
		return s.Fail(others.undecided[late].Name + " gave no verdict")
	}
	return s
}

// blame fails the attempt for the first check that has been failing for a while. Checks that fail
// together do not reach the limit in the same tick.
func (s State) blame(in Input) State {
	c := s.Baseline[slices.IndexFunc(s.losses, func(n int) bool { return n >= failAfter/2 })]
	_, err := in.result(c)

	s = s.Fail(in.Self + " " + c.describeLoss(err))
	s.IsCause = c.Kind == Applied
	return s
}

// count records the results of a tick.
func (s State) count(in Input) State {
	s.losses = slices.Clone(s.losses)
	doubtful := false

	for i, c := range s.Baseline {
		known, err := in.result(c)
		switch {
		case !known:
			doubtful = true
		case err == nil:
			s.losses[i] = 0
		default:
			s.losses[i]++
			doubtful = doubtful || s.losses[i] > 1 // any network loses a packet now and then
		}
	}

	switch {
	case doubtful:
		s.streak = 0
	case s.isClean():
		s.streak++
	}
	return s
}

func (s State) isClean() bool {
	return !slices.ContainsFunc(s.losses, func(n int) bool { return n > 0 })
}

// confirm ends the rollout. A node without peers has shown nothing that others could rely on.
func (s State) confirm() State {
	phase := record.PhaseAdopted
	if slices.ContainsFunc(s.Baseline, Check.isPeer) {
		phase = record.PhaseConfirmed
	}
	return State{Verdict: record.Verdict{Network: s.Network, Phase: phase}}
}
