package parser

import (
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// hostNetworkPolicyRule finds policies that select Pods with hostNetwork. Such a pod has the addresses of its host, and
// no policy applies to it.
func (c *checker) hostNetworkPolicyRule() {
	const maxNames = 3
	if len(c.policies) == 0 {
		return
	}

	onHosts := map[string][]*schema.Pod{} // by namespace
	for _, pod := range c.config.Pods {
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
		if c.mayIsolateOthers(p) {
			c.warn(doc, "/spec/podSelector", "the policy does not apply to the Pods with hostNetwork that it selects (%s); %s", list, remedy)
		} else {
			c.flagUnsafe(doc, "/spec/podSelector",
				"the policy restricts nothing, because all Pods that it selects have hostNetwork (%s); %s", list, remedy)
		}
	}
}

// mayIsolateOthers reports whether a policy selects a pod with a network of its own. A policy for a whole namespace also
// selects containers, which have no documents.
func (c *checker) mayIsolateOthers(p *schema.NetworkPolicy) bool {
	if len(p.Pods) == 0 && len(c.config.Cluster.RuntimePods) > 0 {
		return true
	}

	return slices.ContainsFunc(c.config.Pods, func(pod *schema.Pod) bool {
		return pod.Namespace == p.Namespace && !pod.HostNetwork && p.Pods.MatchesPod(pod)
	})
}
