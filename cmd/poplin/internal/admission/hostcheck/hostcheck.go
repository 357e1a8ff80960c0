// Package hostcheck is the part of admission that differs from node to node. It is pure: the daemon and
// `poplin plan` tell it about the host and its containers.
package hostcheck

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Check holds back revisions that would harm one host. It must not be used concurrently.
type Check struct {
	Node string
	// Facts returns the facts of the host for a revision, or nil if they are unknown.
	Facts func(next *schema.Config) *hostfit.Facts
	// Containers returns inputs with the containers of all nodes. They may be for another revision.
	Containers func(next *schema.Config) planner.Inputs

	// sizes has the results for the revision last, and for those that it was compared with.
	last  *schema.Config
	sizes map[*schema.Config]*policySize
}

// HoldBack returns why the node must not go from one revision to the next, or "". Both are as parsed,
// and current is nil at the first start. It asks for facts and containers only if the change can need them.
func (c *Check) HoldBack(current, next *schema.Config) string {
	if next != c.last {
		c.last = next
		c.sizes = map[*schema.Config]*policySize{}
	}

	// One acknowledgement overrides all reasons, so none may hide another.
	var reasons []string
	if err := c.checkPolicies(current, next); err != nil {
		reasons = append(reasons, err.Error())
	}
	if hostfit.MayTake(current, next) {
		reasons = append(reasons, c.checkFacts(current, next)...)
	}
	return strings.Join(reasons, "; ")
}

// checkFacts returns the reasons that follow from the facts of the host.
func (c *Check) checkFacts(current, next *schema.Config) []string {
	facts := c.Facts(next)
	if facts == nil {
		return nil
	}

	reasons := []string{hostfit.HoldBack(current, next, c.Node, c.withPublishedPorts(*facts, current, next))}
	for _, rules := range subjects.Rules {
		if rules.CheckHost != nil && facts.Access != nil {
			reasons = append(reasons, rules.CheckHost(current, next, *facts.Access))
		}
	}
	return lists.Without(reasons, []string{""})
}

// withPublishedPorts adds the host ports that the node publishes for the containers of the CNI plugin. They have no socket.
func (c *Check) withPublishedPorts(facts hostfit.Facts, current, next *schema.Config) hostfit.Facts {
	if current == nil || !slices.Contains(next.Cluster.RuntimePods, schema.CNI) {
		return facts
	}

	facts.Listeners = slices.Clone(facts.Listeners)
	for _, container := range c.Containers(next).Containers {
		for _, p := range container.HostPorts {
			at := netip.AddrPortFrom(cmp.Or(p.Address, netip.IPv6Unspecified()), p.Port)
			facts.Listeners = append(facts.Listeners, hostfit.Listener{Protocol: p.Protocol, Address: at})
		}
	}
	return facts
}

// checkPolicies returns an error if the policies of the next revision outgrow the limits of the node.
func (c *Check) checkPolicies(current, next *schema.Config) error {
	if !mayGrow(current, next) {
		return nil
	}

	in := c.Containers(next)
	err := c.checkSize(next, in)

	// A node that is beyond the limits already may follow a revision that is a step back. The
	// step from audit to enforce is none: it would close the isolated pods.
	closesPods := next.PolicyMode() == schema.PolicyEnforce && current.PolicyMode() != schema.PolicyEnforce
	if err != nil && !closesPods && c.checkSize(current, in) != nil {
		return nil
	}
	return err
}

// mayGrow reports whether a change can add grants. The parser keeps the pointers of unchanged documents.
func mayGrow(current, next *schema.Config) bool {
	if current == nil || len(next.Policies) == 0 {
		return false
	}
	return current.Cluster != next.Cluster || !slices.Equal(current.Policies, next.Policies) ||
		!slices.Equal(current.Namespaces, next.Namespaces) || !slices.Equal(current.Pods, next.Pods)
}

// policySize is the last result of policy.CheckSize for a revision. That takes 0.1 s with 250,000 grants, and
// the daemon asks every two seconds while it holds a revision back. See BenchmarkRecheck.
type policySize struct {
	documents *revision.Revision
	pods      planner.RuntimePods
	checked   *revision.Revision // documents, with the containers that err is about
	err       error
}

// checkSize is policy.CheckSize for documents and the containers of the inputs.
func (c *Check) checkSize(documents *schema.Config, in planner.Inputs) error {
	s := c.sizes[documents]
	if s == nil {
		s = &policySize{documents: &revision.Revision{Config: documents}}
		c.sizes[documents] = s
	}

	in.Revision = s.documents
	in.Containers = planner.RestoreLabels(in.Containers, documents)
	if all := s.pods.AddTo(s.documents, in); all != s.checked {
		s.err = policy.CheckSize(all.Config, c.Node)
		s.checked = all
	}
	return s.err
}
