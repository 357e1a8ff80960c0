package rollout

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// The model is a cluster with a git history, a slow gossip, and changes that do harm.

const source = "git.example.com:22"

// harm is what a change breaks while the node victim runs it. It depends on the MTU, which is the
// only setting that commits change.
type harm struct {
	kind   Kind // "" for a correct change; Gossip cuts the victim off from its peers
	victim string
	held   bool // the victim holds the change back
}

type modelNode struct {
	name      string
	up        bool
	late      bool // it fetches nothing
	side      int  // of a partition
	confirmed *schema.Config
	latest    *schema.Config // from the source; nil after a restart, until the next fetch
	fetched   int            // index of the last commit that it has read
	revoked   Revocations
	state     State
	checks    []Check

	index   int
	heard   [maxNodes]record.Verdict
	silence [maxNodes]int // ticks since a peer was last heard
	running *schema.Config
	admits  [maxNodes]bool // the nodes whose packets it accepts
	harm    harm           // from which it suffers
}

const (
	maxNodes  = 8
	deadAfter = 3 // ticks of silence
)

type model struct {
	t       *testing.T
	random  *rand.Rand
	seed    uint64
	nodes   []*modelNode
	commits []*schema.Config
	harms   map[int]harm
	digests map[*schema.Config]string
	needed  map[neededKey]bool
}

type neededKey struct {
	confirmed, next *schema.Config
	node            string
}

func newModel(t *testing.T, seed uint64) *model {
	m := &model{
		t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)),
		harms: map[int]harm{}, digests: map[*schema.Config]string{}, needed: map[neededKey]bool{},
	}

	first := &schema.Config{Cluster: &schema.Cluster{Rollout: schema.Rollout{Probation: true}}}
	for i := range []int{2, 3, 3, 4, 5, maxNodes}[m.random.IntN(6)] {
		name := fmt.Sprint("node-", i)
		first.Nodes = append(first.Nodes, &schema.Node{Meta: schema.Meta{Name: schema.Name{Name: name}}})
		m.nodes = append(m.nodes, &modelNode{name: name, index: i, up: true, confirmed: first, latest: first})
	}
	for _, n := range m.nodes {
		m.apply(n)
	}
	m.commits = []*schema.Config{first}
	m.run(3)
	return m
}

func (m *model) fatalf(format string, args ...any) {
	m.t.Helper()
	for _, n := range m.nodes {
		m.t.Logf("%s up %t, side %d, commit %d, confirmed %s: %+v", n.name, n.up, n.side, n.fetched, m.digest(n.confirmed), n.state)
	}
	m.t.Fatalf("seed %d: %s", m.seed, fmt.Sprintf(format, args...))
}

func (m *model) digest(c *schema.Config) string {
	if m.digests[c] == "" {
		m.digests[c] = Digest(c)
	}
	return m.digests[c]
}

func (m *model) tip() *schema.Config { return m.commits[len(m.commits)-1] }

func (m *model) anyNode() *modelNode { return m.nodes[m.random.IntN(len(m.nodes))] }

// push commits a new setting with a harm.
func (m *model) push(h harm) {
	next := *m.tip()
	next.Cluster = new(*next.Cluster)
	next.Cluster.Overlay.MTU = 1000 + len(m.commits)
	m.harms[next.Cluster.Overlay.MTU] = h
	m.commits = append(m.commits, &next)
}

func (m *model) randomHarm() harm {
	kinds := []Kind{Protected, Gossip, Ping, LargePing, Applied}
	return harm{kind: kinds[m.random.IntN(len(kinds))], victim: m.anyNode().name}
}

// remove takes a node out of the last commit.
func (m *model) remove(name string) {
	if tip := m.tip(); len(tip.Nodes) > 2 {
		tip.Nodes = slices.DeleteFunc(slices.Clone(tip.Nodes), func(n *schema.Node) bool { return n.Meta.Name.Name == name })
	}
}

// revert commits the settings of the first commit, with the nodes of the last.
func (m *model) revert() {
	m.commits = append(m.commits, &schema.Config{Cluster: m.commits[0].Cluster, Nodes: m.tip().Nodes})
}

// apply is a round: it makes the node run the revision that its state selects.
func (m *model) apply(n *modelNode) {
	n.running = n.latest
	if !n.state.Phase.Applied() {
		n.running = n.revoked.For(n.confirmed, n.name).ApplyTo(nil, n.confirmed)
	}

	for _, p := range m.nodes {
		n.admits[p.index] = n.running.Node(p.name) != nil
	}
	if n.harm = m.harms[n.running.Cluster.Overlay.MTU]; n.harm.victim != n.name {
		n.harm = harm{}
	}
}

func (m *model) suffers(n *modelNode, kind Kind) bool { return n.harm.kind == kind }

func (m *model) connected(a, b *modelNode) bool {
	return a.up && b.up && a.side == b.side && !m.suffers(a, Gossip) && !m.suffers(b, Gossip) && a.admits[b.index] && b.admits[a.index] &&
		a.running.Cluster.Overlay.Mesh == b.running.Cluster.Overlay.Mesh
}

func (m *model) passes(n *modelNode, c Check) bool {
	i := slices.IndexFunc(m.nodes, func(p *modelNode) bool { return p.name == c.Target })
	return !m.suffers(n, c.Kind) && (i < 0 || m.connected(n, m.nodes[i]) && !m.suffers(m.nodes[i], c.Kind))
}

func (m *model) run(ticks int) {
	for range ticks {
		for _, n := range m.nodes {
			if n.up {
				m.gossip(n)
				m.step(n)
			}
		}
	}
}

// fetch does what the follower does with the newest commit.
func (m *model) fetch(n *modelNode) {
	switch {
	case n.latest == nil: // the directory has the last commit that was fetched
	case n.late || n.latest == m.tip() || m.suffers(n, Protected) || m.random.IntN(3) > 0:
		return
	default:
		n.fetched = len(m.commits) - 1
	}

	n.latest = m.commits[n.fetched]
	n.revoked = Revoked(n.confirmed, n.latest)
	if !m.needsProbation(n) {
		n.confirmed, n.revoked = n.latest, nil
	}
}

func (m *model) needsProbation(n *modelNode) bool {
	key := neededKey{n.confirmed, n.latest, n.name}
	if _, ok := m.needed[key]; !ok {
		m.needed[key] = Needed(n.confirmed, n.latest, n.name)
	}
	return m.needed[key]
}

// gossip delivers verdicts, late and out of step.
func (m *model) gossip(n *modelNode) {
	for _, p := range m.nodes {
		if !m.connected(n, p) {
			n.silence[p.index]++
			continue
		}
		if n.silence[p.index] > 0 || m.random.IntN(4) > 0 {
			n.heard[p.index] = p.state.Verdict
		}
		n.silence[p.index] = 0
	}
}

func (m *model) peers(n *modelNode) []Peer {
	out := make([]Peer, 0, len(m.nodes))
	for _, p := range m.nodes {
		if p != n && n.admits[p.index] {
			out = append(out, Peer{Name: p.name, Alive: n.silence[p.index] < deadAfter, Verdict: n.heard[p.index]})
		}
	}
	return out
}

var errModel = errors.New("lost")

func (m *model) step(n *modelNode) {
	latest, phase := n.latest, n.state.Phase
	m.fetch(n)

	in := Input{Self: n.name, Confirmed: m.digest(n.confirmed), Joined: true, Tick: true}
	if n.latest != n.confirmed {
		in.Candidate, in.Peers, in.Protected = m.digest(n.latest), m.peers(n), []string{source}
		in.Forced = Forced(n.confirmed, n.latest)
		in.Together = Together(n.confirmed, n.latest)
		in.Peers = slices.DeleteFunc(in.Peers, func(p Peer) bool { return n.revoked[p.Name].Removed })
		if h := m.harms[n.latest.Cluster.Overlay.MTU]; h.held && h.victim == n.name {
			in.Refusal = "it does not fit"
		}

		in.Results = make(map[Check]error, len(n.checks))
		for _, c := range n.checks {
			if in.Results[c] = nil; !m.passes(n, c) {
				in.Results[c] = errModel
			}
		}
	}

	n.state = Step(n.state, in)
	n.checks = n.state.Checks(in)
	if n.state.Phase.Settled() {
		n.confirmed, n.revoked = n.latest, nil
	}
	if n.latest != latest || n.state.Phase != phase {
		m.apply(n)
		m.checkNode(n, in)
	}
}

// checkNode checks what must hold at every moment.
func (m *model) checkNode(n *modelNode, in Input) {
	isMember := n.latest.Node(n.name) != nil
	for _, other := range m.nodes {
		if isMember && n.latest.Node(other.name) == nil && n.admits[other.index] {
			m.fatalf("%s admits %s, which its source has removed", n.name, other.name)
		}
	}

	if in.Refusal != "" && (n.state.Phase.Applied() || n.state.Phase.Settled()) {
		m.fatalf("%s applies what it holds back", n.name)
	}
	if isMember && !n.state.Phase.Applied() && m.suffers(n, Protected) {
		m.fatalf("%s has confirmed a change that cuts it off from its source", n.name)
	}
}

// stop ends a daemon. Only what JSON has of the state survives.
func (m *model) stop(n *modelNode) {
	if !n.up {
		return
	}

	text, err := json.Marshal(n.state)
	var saved State
	if err := errors.Join(err, json.Unmarshal(text, &saved)); err != nil {
		m.t.Fatal(err)
	}
	n.up, n.state, n.checks, n.latest = false, Restart(saved, n.name), nil, nil
	m.apply(n)

	for i := range n.silence {
		n.silence[i] = deadAfter
	}
}

// disturb makes something happen that has nothing to do with the documents.
func (m *model) disturb() {
	switch n := m.anyNode(); m.random.IntN(5) {
	case 0:
		m.stop(n)
	case 1:
		m.stop(n)
		n.up = true
	case 2:
		n.up = true
	default:
		sides := 1 + m.random.IntN(2)
		for _, n := range m.nodes {
			n.side = m.random.IntN(sides)
		}
	}
}

// settle runs until no node needs ticks, and no verdict has changed for a while.
func (m *model) settle() {
	quiet := 0
	for ticks := 0; quiet < 12; ticks++ {
		before := make([]record.Verdict, len(m.nodes))
		for i, n := range m.nodes {
			before[i] = n.state.Verdict
		}
		m.run(1)

		quiet++
		for i, n := range m.nodes {
			lags := n.latest != m.tip() && !m.suffers(n, Protected)
			if n.up && (lags || n.state.Verdict != before[i] || n.state.NeedsTicks() && Blocker(n.state.Verdict, m.peers(n)) == nil) {
				quiet = 0
			}
		}
		if ticks > 600 {
			m.fatalf("the rollout does not end")
		}
	}
}

func (m *model) members() []*modelNode {
	return slices.DeleteFunc(slices.Clone(m.nodes), func(n *modelNode) bool { return !n.up || m.tip().Node(n.name) == nil })
}

// checkOutcome checks that connected nodes have one revision, or that all of them name those that stay
// behind. It reports whether they are split.
func (m *model) checkOutcome() (split bool) {
	for _, n := range m.members() {
		var behind, reported []string
		sameAsAll := true
		for _, p := range m.members() {
			if p == n || m.connected(n, p) {
				sameAsAll = sameAsAll && p.confirmed.Cluster == n.confirmed.Cluster
				if p.confirmed != m.tip() {
					behind = append(behind, p.name)
				}
			}
		}

		for _, p := range Behind(Peer{Name: n.name, Alive: true, Verdict: n.state.Verdict}, m.peers(n)) {
			reported = append(reported, p.Name)
		}
		slices.Sort(reported)

		if !slices.Equal(behind, reported) {
			m.fatalf("%s reports %v as behind, want %v", n.name, reported, behind)
		}
		split = split || !sameAsAll
	}
	return split
}

func (m *model) wantConfirmed(want *schema.Config) {
	m.t.Helper()
	for _, n := range m.members() {
		if n.confirmed.Cluster != want.Cluster {
			m.fatalf("%s has confirmed %s, want %s", n.name, m.digest(n.confirmed), m.digest(want))
		}
	}
}
