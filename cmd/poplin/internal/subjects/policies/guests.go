package policies

import (
	"fmt"
	"net/netip"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/access"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// guestProblems reports the endpoints in this node's subnets that are no pods, while policies close such addresses.
func guestProblems(snap round.Snapshot) []record.Problem {
	c, self := snap.Inputs.Revision.Config, snap.Result.View.Self
	if len(c.Slices) == 0 || c.PolicyMode() != schema.PolicyEnforce || !policy.NewRules(c).Closes(policy.Ingress) {
		return nil
	}

	addresses := map[schema.Name][]netip.Addr{}
	for _, p := range self.Pods {
		addresses[schema.Name{Namespace: p.Namespace, Name: p.Name}] = p.Addresses
	}

	var out []record.Problem
	for _, g := range access.Guests(access.Revision{Config: c, Addresses: addresses}) {
		if view.Owns(self.Subnets, g.Address) {
			out = append(out, record.Problem{
				Code: "endpoint-isolated", Subject: fmt.Sprintf("endpoint %s of service %s", g.Address, g.Service),
				What: fmt.Sprintf("connections to the endpoint %s of service %s time out: it is in a pod subnet but is no pod, "+
					"and NetworkPolicy closes such addresses", g.Address, g.Service),
				Remedy: "move the server to an address outside of the pod subnets, or correct the address in the EndpointSlice",
			})
		}
	}
	return out
}
