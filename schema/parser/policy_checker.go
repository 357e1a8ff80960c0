package parser

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/text"
)

// policyChecker knows the NetworkPolicies and Namespaces. It finds policies that are too large, or restrict less than they say.
type policyChecker struct {
	*reporter
	cluster    *schema.Cluster
	clusterDoc *document

	policies, namespaces []*document // sorted by name
}

// apply follows a change of the documents, and refuses too many policies.
func (c *policyChecker) apply(d *changes) {
	c.policies = d.policies.applyInPlace(c.policies, compareDocuments)
	c.namespaces = d.namespaces.applyInPlace(c.namespaces, compareDocuments)

	if d.policies.any() {
		c.policySizeRule()
	}
}

// auditRule warns of policies that are only audited, and returns their number.
func (c *policyChecker) auditRule() (audited int) {
	if c.cluster.NetworkPolicy != schema.PolicyAudit || len(c.policies) == 0 {
		return 0
	}

	c.warn(c.clusterDoc, "/spec/networkPolicy", "spec.networkPolicy is audit, so connections that the policies deny still pass "+
		"(%s); check 'poplin status policies', then set it to enforce", schema.Plural(len(c.policies), "NetworkPolicy document"))

	return len(c.policies)
}

// serviceBlockRule warns of egress to cluster IPs. Policies apply after the translation to an endpoint,
// and only the DNS address is not translated.
func (c *policyChecker) serviceBlockRule() {
	cluster := c.cluster
	hasClusterIPs := func(p netip.Prefix) bool {
		isDNS := p.IsSingleIP() && slices.Contains(cluster.DNS.Addresses, p.Addr())
		return !isDNS && isWithin(cluster.ServiceCIDRs, p)
	}

	for _, doc := range c.policies {
		for i, rule := range doc.policy.Egress.Rules {
			for j, peer := range rule.Peers {
				if peer.Block != nil && hasClusterIPs(peer.Block.CIDR) {
					c.warn(doc, syntax.Pointer("/spec/egress").Item(i).Field("to").Item(j).Field("ipBlock", "cidr"),
						"%s is in serviceCIDRs and allows no Service, because policies see the address of the endpoint; "+
							"select the pods of the Service instead", peer.Block.CIDR)
				}
			}
		}
	}
}

// hostNetworkPolicyRule finds policies that select Pods with hostNetwork. Such a pod has the addresses of its host, and
// no policy applies to it.
func (c *policyChecker) hostNetworkPolicyRule(pods []*schema.Pod) {
	const maxNames = 3
	if len(c.policies) == 0 {
		return
	}

	onHosts := map[string][]*schema.Pod{} // by namespace
	for _, pod := range pods {
		if pod.HostNetwork {
			onHosts[pod.Namespace] = append(onHosts[pod.Namespace], pod)
		}
	}

	for _, doc := range c.policies {
		p := doc.policy

		var names []string
		for _, pod := range onHosts[p.Namespace] {
			if p.Pods.MatchesPod(pod) {
				names = append(names, pod.Meta.Name.Name)
			}
		}
		if len(names) == 0 || !p.Ingress.Restricts() && !p.Egress.Restricts() {
			continue
		}

		const remedy = "remove hostNetwork, or select other pods, and restrict the hosts with spec.firewall"
		list := strings.Join(text.Shorten(names, maxNames), ", ")
		if c.mayIsolateOthers(p, pods) {
			c.warn(doc, "/spec/podSelector", "the policy does not apply to the Pods with hostNetwork that it selects (%s); %s",
				list, remedy)
		} else {
			c.flagUnsafe(doc, "/spec/podSelector",
				"the policy restricts nothing, because all Pods that it selects have hostNetwork (%s); %s", list, remedy)
		}
	}
}

// mayIsolateOthers reports whether a policy selects a pod with a network of its own. A policy for a whole namespace also
// selects containers, which have no documents.
func (c *policyChecker) mayIsolateOthers(p *schema.NetworkPolicy, pods []*schema.Pod) bool {
	if len(p.Pods) == 0 && len(c.cluster.RuntimePods) > 0 {
		return true
	}

	return slices.ContainsFunc(pods, func(pod *schema.Pod) bool {
		return pod.Namespace == p.Namespace && !pod.HostNetwork && p.Pods.MatchesPod(pod)
	})
}
