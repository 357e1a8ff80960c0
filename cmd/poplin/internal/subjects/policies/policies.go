// Package policies is the daemon's part of NetworkPolicy: it reports what the rules deny. reconciler/policy computes those rules.
//
//	denials.go, denial_log.go   what NetworkPolicy denies
//	lasting_denials.go          pods that it keeps denying
//	guests.go                   endpoints that it closes because they are no pods
//	open_connections.go         connections that it has not checked since they were made
//	verdicts.go                 whether a revision would deny them
//	survey.go, absent.go        the same for all nodes, and the containers that a Service lacks
//	access/                     who gains or loses access by a revision
//	rules/, view/               see package subjects
package policies

import (
	"context"
	"log/slog"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// Subject is the entry of NetworkPolicy in the daemon's list.
var Subject = contract.Subject{Layer: contract.Rules, Open: open}

func open(p contract.Process) contract.Part {
	return contract.Part{Connect: func(n contract.Node) contract.Connected { return connect(n, p.Log) }}
}

func connect(n contract.Node, log *slog.Logger) contract.Connected {
	s := &Survey{
		Denials: NewDenials(n.NFT, log), Kernel: n.NFT, Absent: n.Containers.Absent,
		LastRound: n.LastRound, Members: n.Members, Ask: n.Ask,
	}

	addToPlan := func(ctx context.Context, plan *api.Plan, c contract.Change) { s.AddToPlan(ctx, plan, c.WithContainers) }
	return contract.Connected{Components: s.Components(), AddToPlan: addToPlan, AddToService: s.AddAbsent, Refresh: s.Denials.Refresh}
}

// Components returns the parts that work beside the rounds.
func (s *Survey) Components() []contract.Component {
	d := s.Denials
	return []contract.Component{{
		Run: d.Run, Prepare: d.Prepare, Describe: d.Describe, Problems: d.Problems,
		Answer: s.Answer, Reports: map[string]contract.Report{"policies": s.report},
	}, {Problems: guestProblems, Costly: true}}
}

// report returns the api.Policies of this node.
func (s *Survey) report(ctx context.Context, snap round.Snapshot) any {
	p := listPolicies(snap)
	s.Denials.List(ctx, &p)
	if p.Mode.Active() {
		p.Cluster = s.Cluster(ctx)
	}
	return p
}

// listPolicies returns the policies of a node's revision, without denials.
func listPolicies(snap round.Snapshot) api.Policies {
	c := snap.Inputs.Revision.Config
	out := api.Policies{
		APIVersion: api.APIVersion, Kind: "Policies", Node: snap.Inputs.Node, Mode: c.PolicyMode(),
		Policies: []api.Policy{}, Denials: []api.Denial{},
	}

	rules := policy.NewRules(c)
	pods := map[*schema.NetworkPolicy][]string{}
	for _, pod := range c.PodsOn(out.Node) {
		for _, p := range slices.Concat(rules.Isolating(policy.Ingress, pod), rules.Isolating(policy.Egress, pod)) {
			pods[p] = append(pods[p], pod.Meta.Name.String())
		}
	}

	for _, p := range c.Policies {
		entry := api.Policy{PolicyReference: round.PolicyReference(snap, p, p.Place), Pods: append([]string{}, slices.Compact(pods[p])...)}
		for _, d := range policy.Directions() {
			if d.Of(p).Isolates {
				entry.Directions = append(entry.Directions, d.String())
			}
		}
		out.Policies = append(out.Policies, entry)
	}
	return out
}
