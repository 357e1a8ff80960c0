package review

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// closedOtherNetworks names the egress policies that containers could pass in release 0.5.0. Only hosts know whom they select.
func closedOtherNetworks(c *schema.Config) []api.Consequence {
	const maxNames = 3

	opensInternet := func(r schema.PolicyRule) bool {
		isAll := func(p schema.PolicyPeer) bool {
			return p.Block != nil && p.Block.CIDR.Bits() == 0 && len(p.Block.Except) == 0
		}
		return len(r.Ports) == 0 && slices.ContainsFunc(r.Peers, isAll)
	}
	closing := lists.Filter(c.Policies, func(p *schema.NetworkPolicy) bool {
		return p.Egress.Restricts() && !slices.ContainsFunc(p.Egress.Rules, opensInternet)
	})

	if len(closing) == 0 || c.PolicyMode() != schema.PolicyEnforce || !slices.Contains(c.Cluster.RuntimePods, schema.Docker) {
		return nil
	}

	names := lists.Map(closing, func(p *schema.NetworkPolicy) string { return p.Meta.Name.String() })
	found := consequence.Harmful("containers that the egress policies %s select no longer reach the LAN or the internet "+
		"through another network, such as that of their project; the egress rule `{to: [{ipBlock: {cidr: 0.0.0.0/0}}]}` keeps that open",
		text.JoinFirst(names, maxNames, ", "))

	// The pods of a Project always have another network.
	if !slices.ContainsFunc(c.Projects, func(p *schema.Project) bool { return len(p.Pods) > 0 }) {
		found.Severity = api.Warning
	}
	return []api.Consequence{found}
}
