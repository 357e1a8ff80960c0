package planner

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/policy"
	"github.com/poplin-net/poplin/schema"
)

// addPolicies adds the elements that enforce NetworkPolicy to a result.
func addPolicies(result *Result, in Inputs, compiler *policy.Compiler) {
	c := in.Revision.Config
	input := policy.Input{
		Config: c, Revision: in.Revision.ID, View: result.View, Addresses: result.PodAddresses,
		NoGossipYet: in.Gossip && !in.Members.Joined, Observed: in.Observed,
	}

	for _, s := range result.Subnets {
		input.Subnets = append(input.Subnets, s.Prefixes...)
	}
	for _, p := range slices.Concat(c.Cluster.PodCIDRs, c.Cluster.ServiceCIDRs) {
		if f := schema.FamilyOf(p.Addr()); !slices.Contains(input.Families, f) {
			input.Families = append(input.Families, f)
		}
	}

	compiled := compiler.Compile(input)
	result.State = result.State.Replace(nil, compiled.Groups)
	result.Problems = append(result.Problems, compiled.Problems...)
}
