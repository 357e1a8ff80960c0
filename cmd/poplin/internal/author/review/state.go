package review

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// PlanWith returns the plan for the node of a state, from the base on. The state may be older or newer than
// the base. planOffline plans the next revision for a state.
func (c *Change) PlanWith(state plan.State, planOffline func(plan.State) (api.Plan, error)) (api.Plan, error) {
	if c.base == nil {
		return api.Plan{}, errors.New("the base has no documents, so no node has a state for it")
	}

	if c.isOtherCluster() {
		return api.Plan{}, errors.New("the base is of another cluster, so no state fits both; leave out --state")
	}

	followed := admission.Documents{Config: c.base.Config, Digest: state.Documents.Digest}
	if len(state.Documents.Files) > 0 {
		if followed.Config, _ = parser.New().ParseSaved(state.Documents.Files); followed.Config == nil {
			return api.Plan{}, errors.New("the documents of the state are invalid")
		}
	}
	if len(admission.CheckCluster(followed.Config, c.base.Config)) > 0 {
		return api.Plan{}, fmt.Errorf("the state is of another cluster, %s", followed.Config.Cluster.Meta.Name.Name)
	}

	p, err := planOffline(c.rebase(state, followed.Config))
	if err != nil {
		return api.Plan{}, err
	}
	p.Revision = c.next.ID

	// A node that holds a revision back has not reached the base, and compares the next one with what it follows.
	if len(state.History) > 0 && state.History[0].Outcome == api.OutcomeHeldBack {
		next := admission.Documents{Config: c.next.Config, Digest: c.next.Digest}
		p.HeldBack = cmp.Or(p.HeldBack, admission.Check(subjects.Guards, state.History, followed, next).String())
		p.Notes = append(p.Notes, fmt.Sprintf("%s holds back %s in the state: %s", p.Node, state.History[0].Revision, state.History[0].Reason))
	}

	c.complete(&p)
	return p, nil
}

// rebase returns the state that a node has once all nodes have gone from the followed documents to the base, with
// the same containers and host.
func (c *Change) rebase(state plan.State, followed *schema.Config) plan.State {
	saved := state.Inputs
	saved.Underlay.Addresses = round.ForecastUnderlay(followed, c.base.Config, saved.Node, saved.Underlay.Addresses)
	saved.Health = withNewPods(saved.Health, c.base.Config.PodsOn(saved.Node))

	in := saved
	in.Revision, in.Observed = c.base, state.Observed.State
	in.Containers = round.RestoreLabels(in.Containers, c.base.Config)
	in.Revision = new(round.RuntimePods).AddTo(c.base, in)
	in = round.Forecast(followed, in)

	compiler := compile.New()
	result := round.ComputeNext(in, round.Compute(in, compiler), compiler)

	saved.Members, saved.Backends, saved.PodAddresses = in.Members, in.Backends, result.PodAddresses
	saved.Members.Peers = slices.Clone(saved.Members.Peers)
	for i, p := range saved.Members.Peers {
		if c.next.Digest == c.base.Digest {
			saved.Members.Peers[i].Digest = c.base.Digest
		} else if p.Digest != c.base.Digest {
			saved.Members.Peers[i].Digest = "" // they publish what is forecast now, but not the labels that the base needs
		}
	}

	if state.Documents.Digest != c.base.Digest && len(c.history) > 0 {
		state.History = c.history
	}
	state.Inputs, state.Observed = saved, object.Saved{State: result.State}
	state.Documents = api.Tree{Revision: c.base.ID, Digest: c.base.Digest, Files: c.base.Files}
	state.Confirmed, state.Candidate = nil, nil
	return state
}

// withNewPods returns the readiness of a node's pods, in which those that it has not had yet are ready.
func withNewPods(known map[schema.Name]view.Readiness, pods []*schema.Pod) map[schema.Name]view.Readiness {
	out := maps.Clone(known)
	for _, p := range pods {
		if _, found := out[p.Meta.Name]; !found && out != nil {
			out[p.Meta.Name] = view.Readiness{Ready: true}
		}
	}
	return out
}
