package admission

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// HostCheck is the part of admission that differs from node to node: it holds back revisions that would harm one host.
// The daemon and `poplin plan` tell it about the host and its containers. It must not be used concurrently.
type HostCheck struct {
	Node     string
	Subjects guard.Subjects
	// Facts returns the facts of the host for a revision, or nil if they are unknown.
	Facts func(next *schema.Config) *hostfit.Facts
	// Containers is round.Lookahead.Containers.
	Containers func(next *schema.Config) Containers

	// sizes has the results for the revision last, and for those that it was compared with.
	last  *schema.Config
	sizes map[*schema.Config]policySize
}

// Containers are those that run at one moment.
type Containers struct {
	// HostPorts are the ports that this node publishes for its own.
	HostPorts []schema.HostPort
	// AddTo returns documents with the containers of all nodes among their pods. The pointer is the same while nothing changes.
	AddTo func(documents *schema.Config) *schema.Config
}

// Check returns why the node must not go from one revision to the next. Both are as parsed, and current
// is nil at the first start. It asks for facts and containers only if the change can need them.
func (c *HostCheck) Check(current, next *schema.Config) guard.Reasons {
	if next != c.last {
		c.last = next
		c.sizes = map[*schema.Config]policySize{}
	}

	step := guard.Step{Before: current, After: next}
	reasons := guard.All(step, guard.Guard{Kind: guard.Host, Check: c.checkPolicies})
	if !hostfit.MayTake(current, next) {
		return reasons
	}
	if step.Facts = c.Facts(next); step.Facts == nil {
		return reasons
	}

	guards := append([]guard.Guard{{Kind: guard.Host, Check: c.checkFit}}, c.Subjects.Guards(guard.Host)...)
	return append(reasons, guard.All(step, guards...)...)
}

// checkFit returns a reason if a revision takes something that the host uses.
func (c *HostCheck) checkFit(step guard.Step) string {
	return hostfit.HoldBack(step.Before, step.After, c.Node, c.withPublishedPorts(*step.Facts, step.Before, step.After))
}

// withPublishedPorts adds the host ports that the node publishes for the containers of the CNI plugin. They have no socket.
func (c *HostCheck) withPublishedPorts(facts hostfit.Facts, current, next *schema.Config) hostfit.Facts {
	if current == nil || !slices.Contains(next.Cluster.RuntimePods, schema.CNI) {
		return facts
	}

	facts.Listeners = slices.Clone(facts.Listeners)
	for _, p := range c.Containers(next).HostPorts {
		at := netip.AddrPortFrom(cmp.Or(p.Address, netip.IPv6Unspecified()), p.Port)
		facts.Listeners = append(facts.Listeners, hostfit.Listener{Protocol: p.Protocol, Address: at})
	}
	return facts
}

// checkPolicies returns a reason if the policies of the next revision outgrow the limits of the node.
func (c *HostCheck) checkPolicies(step guard.Step) string {
	current, next := step.Before, step.After
	if !mayGrow(current, next) {
		return ""
	}

	containers := c.Containers(next)
	err := c.checkSize(next, containers)

	// A node that is beyond the limits already may follow a revision that is a step back. The
	// step from audit to enforce is none: it would close the isolated pods.
	closesPods := next.PolicyMode() == schema.PolicyEnforce && current.PolicyMode() != schema.PolicyEnforce
	if err == nil || !closesPods && c.checkSize(current, containers) != nil {
		return ""
	}
	return err.Error()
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
	checked *schema.Config // the documents, with the containers that err is about
	err     error
}

// checkSize is policy.CheckSize for documents and the containers.
func (c *HostCheck) checkSize(documents *schema.Config, containers Containers) error {
	if all := containers.AddTo(documents); all != c.sizes[documents].checked {
		c.sizes[documents] = policySize{all, policy.CheckSize(all, c.Node)}
	}
	return c.sizes[documents].err
}
