package daemon

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema"
)

// TestPlanTellsTheTruth pushes random commits to three nodes with containers. Before each one, node-1 plans
// it live, with a stopped daemon and from its state. Each plan must have the decision that the follower then
// makes, and the operations that the rounds then apply. A commit may meet a held-back revision, a probation
// or a rollback.
//
//gate:norace It takes about a minute with the race detector.
func TestPlanTellsTheTruth(t *testing.T) {
	t.Parallel()
	seeds := 16
	if os.Getenv("POPLIN_TEST_LONG") != "" {
		seeds = 100
	}

	counts := make([]map[string]int, seeds)
	t.Run("seed", func(t *testing.T) {
		for seed := range uint64(seeds) {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				counts[seed] = map[string]int{}
				pushRandomCommits(t, rand.New(rand.NewPCG(seed, 0)), counts[seed])
			})
		}
	})

	seen := map[string]int{}
	for _, ofSeed := range counts {
		for what, count := range ofSeed {
			seen[what] += count
		}
	}

	t.Log(seen)
	for _, what := range []string{"rejected", "held back", "accepted", "on probation", "forced", "rolled back", "compared"} {
		if seen[what] == 0 {
			t.Errorf("no plan was %s", what)
		}
	}
	if seen["excused"] > seen["compared"]/10 {
		t.Errorf("%d plans lack an input, and only %d were compared", seen["excused"], seen["compared"])
	}
}

func pushRandomCommits(t *testing.T, r *rand.Rand, seen map[string]int) {
	c, tree := &fakeCluster{t: t}, newRandomTree(r)
	for i := range 3 {
		n := c.addNode(fmt.Sprint("node-", i+1))
		n.containers = tree.randomContainers(r, i+1)
		offer(n.documents.Follower, treeWith("first", tree.String()))
	}

	self := c.nodes[0]
	self.facts.Listeners = []hostfit.Listener{{Protocol: schema.TCP, Address: netip.AddrPortFrom(netip.IPv4Unspecified(), busyPort)}}
	settle(c.nodes...)

	pushed := []randomTree{tree}
	for i := range 6 {
		next := pushed[i].changed(r)
		switch r.IntN(16) {
		case 0, 1: // a revert
			next = pushed[max(0, i-1)]
		case 2, 3: // the same files
			next = pushed[i]
		}
		pushed = append(pushed, next)

		if r.IntN(20) == 0 {
			next.name = "another"
		}
		c.push(r, treeWith(fmt.Sprint("r", i), next.String()), seen)
	}
}

// push plans a commit, lets the nodes follow it, and compares.
func (c *fakeCluster) push(r *rand.Rand, tree api.Tree, seen map[string]int) {
	self := c.nodes[0]
	self.documents.Save()
	before, wasTrying := self.observe().State, self.documents.Current().Fallback != nil

	plans := map[string]api.Plan{}
	decisions := map[string]string{}
	for mode, plan := range map[string]func(api.Tree) (api.Plan, error){
		"live": self.planLive, "stopped": self.planStopped, "state": self.planOffline,
	} {
		p, err := plan(tree)
		plans[mode], decisions[mode] = p, plannedDecision(c.t, p, err)
	}

	// A daemon that starts knows no candidate.
	restarted := self.newFollower()
	offer(restarted, tree)
	for _, n := range c.nodes {
		n.offer(tree)
	}

	decision := actualDecision(self.documents.Follower, self.failed)
	want := map[string]string{"live": decision, "state": decision, "stopped": actualDecision(restarted, self.failed)}
	if diff := cmp.Diff(want, decisions); diff != "" {
		c.t.Fatalf("decision on %s (-daemon +plan):\n%s\n%s", tree.Revision, diff, tree.Files[0].Content)
	}
	kind, _, _ := strings.Cut(decision, ":")
	seen[kind]++

	// A plan is for the end, so the operations of a change that stops halfway are compared with the next commit.
	if kind == "rejected" || !c.follow(r, tree, kind) {
		settle(c.nodes...)
		return
	}

	applied := api.Operations(reconciler.Diff(before, self.observe().State))
	for mode, plan := range plans {
		describe := describeOperations
		if self.wasTried || wasTrying && mode == "stopped" { // a restart would roll back first
			describe = describeEffects
		}

		diff := compareLines(describe(applied), describe(plan.Operations))
		switch {
		case diff == "":
			seen["compared"]++
		case slices.ContainsFunc(plan.Notes, namesMissingInput):
			seen["excused"]++
		default:
			c.t.Errorf("operations of %s, %s (-applied +planned):\n%s\nnotes: %q\n%s", tree.Revision, mode, diff, plan.Notes, tree.Files[0].Content)
		}
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
	settle(c.nodes...)
}

// namesMissingInput reports whether a note says why operations may differ.
func namesMissingInput(note string) bool {
	return strings.Contains(note, "not shown") || strings.Contains(note, "may differ")
}

func plannedDecision(t testing.TB, p api.Plan, err error) string {
	invalid, isInvalid := errors.AsType[*api.InvalidError](err)
	switch {
	case isInvalid:
		return "rejected: " + invalid.Diagnostics.FirstError()
	case err != nil:
		t.Fatal(err)
	case p.HeldBack != "":
		return "held back: " + p.HeldBack
	case p.Rollout != "" && p.Rollout != "at once":
		return p.Rollout
	}
	return "accepted"
}

// actualDecision returns what a follower did with the last tree. failed is the network digest that was rolled back.
func actualDecision(f *revision.Follower, failed string) string {
	switch state, pending := f.State(), f.Progress().Pending; {
	case state.Rejected != nil:
		return "rejected: " + state.Rejected.Diagnostics.FirstError()
	case state.Held != nil:
		return "held back: " + state.Held.Reason
	case pending == nil:
		return "accepted"
	case pending.Forced:
		return "forced"
	case pending.Network == failed:
		return "rolled back"
	}
	return "on probation"
}

// offer offers a tree. As in package runner, a failure lasts until its change of the network is withdrawn.
func (n *fakeNode) offer(tree api.Tree) {
	offer(n.documents.Follower, tree)
	if p := n.documents.Progress().Pending; p == nil || p.Network != n.failed {
		n.failed = ""
	} else {
		n.conclude(n.failed, api.OutcomeRolledBack)
	}
}

func (n *fakeNode) conclude(network string, outcome api.Outcome) {
	n.documents.AmendHistory(func(log history.Log) history.Log { return log.Conclude(network, outcome, "") })
}

// follow does what operators and probations do with a revision, and reports whether all nodes have confirmed it.
// Then node-1 has run its rounds after the others, so that they had the inputs that a plan expects.
func (c *fakeCluster) follow(r *rand.Rand, tree api.Tree, decision string) (confirmed bool) {
	self, others := c.nodes[0], c.nodes[1:]
	ending := pick(r, "confirmed", "confirmed", "confirmed", "undecided", "failed", "failed")
	if ending != "confirmed" && (decision == "held back" || decision == "rolled back") {
		return false
	}

	for _, n := range c.nodes {
		if n.documents.State().Held != nil {
			c.check(n.documents.Acknowledge(tree.Digest))
		}
	}

	pending := self.documents.Progress().Pending
	if pending == nil || pending.Forced {
		ending = "confirmed"
	}

	for _, group := range [][]*fakeNode{others, {self}} {
		for _, n := range group {
			n.probation(ending)
		}
		settle(group...)
	}
	return ending == "confirmed"
}

// probation tries the candidate of a node, if it has one.
func (n *fakeNode) probation(ending string) {
	p := n.documents.Progress().Pending
	n.failed, n.wasTried = "", p != nil && !p.Forced
	if p == nil {
		return
	}

	if n.wasTried {
		n.documents.Try(p.Network)
		n.conclude(p.Network, api.OutcomeProbation)
		settle(n)
	}

	switch ending {
	case "confirmed":
		n.documents.Confirm(p.Network)
	case "failed":
		n.failed = p.Network
		n.documents.Try("")
		n.conclude(p.Network, api.OutcomeRolledBack)
	}
}

// describeOperations returns the operations as sorted lines.
func describeOperations(list []api.Operation) []string {
	var out []string
	for _, op := range list {
		out = append(out, op.Verb+" "+op.Before+" → "+op.After)
	}
	slices.Sort(out)
	return out
}

// describeEffects returns the objects that operations add and remove, without the numbers of endpoints in
// their services. A probation reaches the planned state in two steps, which can number them in another order.
func describeEffects(list []api.Operation) []string {
	isChain := regexp.MustCompile(`^chain .* (pick|stick|recall)|poplin (picks|sticky) `)
	number := regexp.MustCompile(`\. \d+ : (10\.244)|sticky-\d+-\d+`)

	count := map[string]int{}
	for _, op := range list {
		if !isChain.MatchString(op.Key) {
			count[number.ReplaceAllString(op.Before, "$1")]--
			count[number.ReplaceAllString(op.After, "$1")]++
		}
	}

	var out []string
	for object, n := range count {
		if object != "" && n != 0 {
			out = append(out, fmt.Sprintf("%+d %s", n, object))
		}
	}
	slices.Sort(out)
	return out
}

// compareLines returns the lines that only one of two lists has.
func compareLines(want, got []string) (diff string) {
	for _, line := range want {
		if !slices.Contains(got, line) {
			diff += "- " + line + "\n"
		}
	}
	for _, line := range got {
		if !slices.Contains(want, line) {
			diff += "+ " + line + "\n"
		}
	}
	return diff
}

// TestStateBeforeTheRound saves a state after a revision was accepted, but before a round has used it.
func TestStateBeforeTheRound(t *testing.T) {
	c, tree := &fakeCluster{t: t}, newRandomTree(rand.New(rand.NewPCG(1, 0)))
	n := c.addNode("node-1")
	offer(n.documents.Follower, treeWith("first", tree.String()))
	settle(n)

	tree.comment++
	offer(n.documents.Follower, treeWith("second", tree.String()))
	state, err := n.state(t.Context(), &n.facts)
	c.check(err)

	if state.Documents.Revision != "second" || state.Confirmed != nil || state.Candidate != nil {
		t.Errorf("documents %s, on probation: %t", state.Documents.Revision, state.Confirmed != nil || state.Candidate != nil)
	}
}
