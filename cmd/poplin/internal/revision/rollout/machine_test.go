package rollout

import (
	"os"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

func TestRandomSchedules(t *testing.T) {
	t.Parallel()
	schedules := uint64(1_000)
	if os.Getenv("POPLIN_TEST_LONG") == "1" {
		schedules = 10_000
	}

	outcomes := map[string]int{}
	for seed := range schedules {
		m := newModel(t, seed)
		for range 1 + m.random.IntN(3) {
			switch m.random.IntN(8) {
			case 0:
				m.revert()
			case 1:
				m.push(harm{victim: m.anyNode().name, held: true})
			case 2, 3, 4:
				m.push(m.randomHarm())
			default:
				m.push(harm{})
			}
			if m.random.IntN(4) == 0 {
				m.remove(m.anyNode().name)
			}

			for range m.random.IntN(4) {
				m.run(m.random.IntN(25))
				m.disturb()
			}
		}

		m.settle()
		m.checkOutcome()

		for _, n := range m.nodes {
			n.up, n.side = true, 0
		}
		m.settle()
		switch {
		case m.checkOutcome():
			outcomes["split"]++
		case m.members()[0].confirmed == m.tip():
			outcomes["confirmed"]++
		default:
			outcomes["stopped"]++
		}

		// Another commit brings all nodes together, without an acknowledgement.
		if slices.ContainsFunc(m.commits[1:], func(c *schema.Config) bool { return c.Cluster == m.commits[0].Cluster }) {
			m.push(harm{})
		} else {
			m.revert()
		}
		m.settle()
		m.wantConfirmed(m.tip())
	}

	t.Log(outcomes)
	if len(outcomes) != 3 {
		t.Errorf("the schedules do not have all outcomes: %v", outcomes)
	}
}

func TestHarmIsUndoneEverywhere(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		m := newModel(t, seed)
		h := m.randomHarm()
		m.push(h)
		m.run(90)

		m.wantConfirmed(m.commits[0])
		for _, n := range m.nodes {
			if n.state.Phase != record.PhaseFailed || n.state.Reason == "" || n.state.IsCause != (h.kind == Applied) {
				m.fatalf("%s has no final verdict after 90 ticks", n.name)
			}
		}
	}
}

func TestCorrectChangeSurvivesOneDeath(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		m := newModel(t, seed)
		m.push(harm{})
		m.run(m.random.IntN(25))

		dead := m.anyNode()
		m.stop(dead)
		m.settle()
		m.wantConfirmed(m.tip())

		dead.up = true
		m.settle()
		m.wantConfirmed(m.tip())
	}
}

func TestRetryAfterTheCauseIsGone(t *testing.T) {
	for seed := range uint64(100) {
		m := newModel(t, seed)
		m.push(m.randomHarm())
		m.settle()

		clear(m.harms)
		m.settle()
		m.wantConfirmed(m.commits[0])

		n := m.anyNode()
		n.state = n.state.Retry()
		m.settle()
		m.wantConfirmed(m.tip())
	}
}

func TestForceIsForOneCommit(t *testing.T) {
	for seed := range uint64(100) {
		m := newModel(t, seed)
		absent, present := m.nodes[0], m.nodes[1]
		m.stop(absent)

		m.push(harm{kind: Applied, victim: present.name})
		m.settle()
		m.wantConfirmed(m.commits[0])

		forced := *m.tip()
		forced.Cluster = new(*forced.Cluster)
		forced.Cluster.Rollout.Force = "now"
		m.commits = append(m.commits, &forced)
		m.settle()
		m.wantConfirmed(&forced)

		// The node that has missed the forced commit must not force this one.
		m.harms[forced.Cluster.Overlay.MTU] = harm{}
		m.push(harm{kind: Protected, victim: present.name})
		m.settle()
		absent.up, absent.fetched = true, len(m.commits)-1
		m.settle()
		if absent.confirmed == m.tip() {
			m.fatalf("%s has skipped the probation", absent.name)
		}
	}
}

func TestOneLostProbeKeepsItsCheck(t *testing.T) {
	check := Check{Protected, source}
	in := Input{
		Self: "a", Confirmed: "old", Candidate: "new", Joined: true, Tick: true, Protected: []string{source},
		Results: map[Check]error{{Kind: Applied}: nil, {Kind: Upstream}: nil, check: errModel},
	}

	s := Step(Step(State{}, in), in)
	in.Results[check] = nil
	if s = Step(s, in); s.Phase != record.PhaseReady || !slices.Contains(s.Baseline, check) {
		t.Errorf("%s with the baseline %v", s.Phase, s.Baseline)
	}
}

// A node that was renumbered comes back with the refusal that it published at its former address.
func TestOutdatedRefusalFailsNoAttempt(t *testing.T) {
	trying := record.Verdict{Network: "new", Phase: record.PhaseTrying, Attempt: 1}
	refused := record.Verdict{Network: "new", Phase: record.PhaseRefused, Attempt: 1, Reason: "it lacks its address"}
	tick := func(s State, peer record.Verdict) State {
		return Step(s, Input{Self: "a", Confirmed: "old", Candidate: "new", Tick: true, Peers: []Peer{{Name: "b", Alive: true, Verdict: peer}}})
	}

	s := tick(tick(tick(State{Verdict: trying}, refused), trying), refused)
	if s.Verdict != trying {
		t.Fatalf("after short refusals: %+v", s.Verdict)
	}
	if s = tick(s, refused); s.Phase.Applied() || s.Attempt != 2 {
		t.Errorf("after a lasting refusal: %+v", s.Verdict)
	}
}

func TestMeshWaitsForLateNode(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		m := newModel(t, seed)
		late := m.anyNode()
		late.late = true
		m.push(harm{})
		m.tip().Cluster.Overlay.Mesh = true

		for range 100 {
			m.run(1)
			if slices.ContainsFunc(m.nodes, func(n *modelNode) bool { return !m.connected(n, late) }) {
				m.fatalf("%s is cut off", late.name)
			}
		}
		for _, n := range m.nodes {
			if n != late && !slices.Equal(n.state.Overdue(), []string{late.name}) {
				m.fatalf("%s waits for %v", n.name, n.state.Overdue())
			}
		}

		// Nobody waits for a node that is off. It follows by itself.
		if seed%2 == 0 {
			m.stop(late)
			m.settle()
			m.wantConfirmed(m.tip())
		}

		late.up, late.late = true, false
		m.settle()
		m.wantConfirmed(m.tip())
	}
}
