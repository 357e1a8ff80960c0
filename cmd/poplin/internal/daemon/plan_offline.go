package daemon

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// PlanOffline plans the documents of tree for a saved state, on any host.
func PlanOffline(state plan.State, tree api.Tree, node string) (api.Plan, error) {
	if node != "" && node != state.Inputs.Node {
		return api.Plan{}, fmt.Errorf("this is the state of node %s, not of %s", state.Inputs.Node, node)
	}
	next, err := parseTree(tree)
	if err != nil {
		return api.Plan{}, err
	}
	running, accepted, err := revisionsOf(state)
	if err != nil {
		return api.Plan{}, fmt.Errorf("documents of the state: %w", err)
	}

	in := state.Inputs
	in.Observed = state.Observed.State
	s := savedNode{parsed: next, accepted: accepted, history: state.History, observed: reconciler.Observation{State: in.Observed}}

	if running != nil {
		s.current = withContainers(in, new(runner.Deferral).Apply(running, in.Node))
		in.Underlay.Addresses = round.ForecastUnderlay(running.Config, next.Config, in.Node, in.Underlay.Addresses)
	}
	s.next = withContainers(in, runner.Allowed{Revision: next})

	plan, err := s.plan()
	if err == nil && running != nil && running.Digest != next.Digest {
		plan.Notes = append(plan.Notes, missingInState(in, running.Config, next.Config)...)
	}
	return plan, err
}

// revisionsOf returns what Follower.Current and Follower.Accepted returned on the node of a state.
func revisionsOf(state plan.State) (running *revision.Revision, accepted []*revision.Revision, err error) {
	if len(state.Documents.Files) == 0 {
		return nil, nil, nil
	}

	for _, tree := range []*api.Tree{state.Candidate, &state.Documents, state.Confirmed} {
		if tree == nil {
			continue
		}

		config, diagnostics := parser.New().ParseSaved(tree.Files)
		if config == nil {
			return nil, nil, &api.InvalidError{Diagnostics: diagnostics}
		}

		r := &revision.Revision{Config: config, ID: tree.Revision, Digest: tree.Digest, Files: tree.Files, Accepted: time.Now()}
		if accepted = append(accepted, r); tree == &state.Documents {
			running = new(*r)
		}
	}

	revoked := rollout.Revocations{}
	for _, name := range state.RevokedClients {
		revoked[name] = rollout.Revocation{Removed: true}
	}

	if confirmed := revoked.ApplyTo(subjects.Guards, accepted[len(accepted)-1].Config); state.Confirmed != nil {
		running.Fallback = confirmed
	} else {
		running.Config = confirmed
	}
	return running, accepted, nil
}

// withContainers returns the inputs of a state for a revision. Its containers have only the labels that the
// node's revision needed, and the digests of the others.
func withContainers(in round.Inputs, r runner.Allowed) round.Inputs {
	in.Revision = r.Revision
	in.Containers = round.RestoreLabels(in.Containers, r.Config)
	in.Revision = new(round.RuntimePods).AddTo(r.Revision, in)
	return in
}

// missingInState says which inputs of the next revision the state of a node lacks.
func missingInState(in round.Inputs, current, next *schema.Config) []string {
	var notes []string
	if in.Facts == nil {
		notes = append(notes, "the state has no facts about the host, which may hold the revision back")
	}

	isNew := func(server string) bool { return !slices.Contains(current.Cluster.Rollout.Protect, server) }
	if slices.ContainsFunc(next.Cluster.Rollout.Protect, isNew) {
		notes = append(notes, "the state lacks the addresses of new protected servers, which may hold the revision back")
	}

	if !reflect.DeepEqual(underlayOf(current, in.Node), underlayOf(next, in.Node)) {
		notes = append(notes, "the state has only the link and MTU of this node's current address")
	}

	if slices.ContainsFunc(in.Containers, func(c round.Container) bool { return !c.Digests.Complete() }) {
		notes = append(notes, "the state lacks labels of containers of this node, so new selectors may match more or fewer")
	}

	isEnforced := func(c *schema.Config) bool {
		return compile.Isolates(c) && c.PolicyMode() == schema.PolicyEnforce
	}
	needsMore := compile.Isolates(next) && !compile.Isolates(current) || isEnforced(next) && !isEnforced(current)
	if needsMore && slices.Contains(next.Cluster.RuntimePods, schema.Docker) {
		notes = append(notes, "the state lacks the ports of Docker's containers, so their new rules are not shown")
	}
	return notes
}

// underlayOf returns the settings by which a node selects its underlay link.
func underlayOf(c *schema.Config, node string) schema.Node {
	n := cmp.Or(c.Node(node), &schema.Node{})
	return schema.Node{Addresses: round.PreferFamily(n.Addresses, c.Cluster.Overlay.UnderlayFamily), MTU: n.MTU}
}
