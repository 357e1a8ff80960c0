package parser

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
)

// hostnameLabel is the label of Kubernetes for the name of a Node. Pods do not have it.
const hostnameLabel = "kubernetes.io/hostname"

// ownNodeLabel warns of a Pod that claims another node by a label. The true value is harmless.
func (c *conversion) ownNodeLabel(p *schema.Pod) {
	if value, isSet := p.Labels[schema.NodeLabel]; isSet && (value != p.NodeName || value == "") {
		c.Warn(syntax.Pointer("/metadata/labels").Field(schema.NodeLabel),
			"the label is ignored: for selectors, %s is always the name of the pod's node; remove it, or use another key", schema.NodeLabel)
	}
}

// nodeKeyRule warns of a Service that selects a node in a way that cannot work, and reports whether it did.
// matched says that the selector matches a Pod.
func (c *serviceChecker) nodeKeyRule(doc *document, matched bool, nodes roster) (warned bool) {
	selector, at := doc.completed.service.Selector, syntax.Pointer("/spec/selector")

	if node, found := selector[schema.NodeLabel]; found {
		if message := explainMissingNode(nodes, node); message != "" {
			c.warn(doc, at.Field(schema.NodeLabel), "%s", message)
			return true
		}
	}

	node, found := selector[hostnameLabel]
	if !found || matched {
		return false
	}

	c.warn(doc, at.Field(hostnameLabel),
		"pods and containers do not get the label %s from their node; to select those on a node, write %s: %s",
		hostnameLabel, schema.NodeLabel, node)
	return true
}

// explainMissingNode says why no pod can have a value of schema.NodeLabel, or returns "".
func explainMissingNode(nodes roster, node string) string {
	switch {
	case node == "":
		return schema.NodeLabel + " needs the name of a node; without one, it matches nothing"
	case len(nodes) > 0 && nodes.node(node) == nil:
		return fmt.Sprintf("%s=%s matches nothing, because Node %s does not exist%s", schema.NodeLabel, node, node, nodes.didYouMean(node))
	}

	return ""
}

// policyNodeRule is nodeKeyRule for the pod selectors of policies.
func (c *policyChecker) policyNodeRule(nodes roster, pods []*document) {
	hasHostname := func(p *document) bool { return p.pod.Labels[hostnameLabel] != "" }

	for _, doc := range c.policies {
		eachNodeRequirement(doc.policy, func(at syntax.Pointer, r schema.LabelRequirement) {
			switch {
			case r.Key == schema.NodeLabel:
				for _, node := range r.Values {
					if message := explainMissingNode(nodes, node); message != "" {
						c.warn(doc, at, "%s", message)
					}
				}
			case !slices.ContainsFunc(pods, hasHostname):
				c.warn(doc, at, "pods and containers do not get the label %s from their node; to select those on a node, use %s",
					hostnameLabel, schema.NodeLabel)
			}
		})
	}
}

// eachNodeRequirement calls visit for the requirements about nodes in the pod selectors of a policy. at points to the selector.
func eachNodeRequirement(p *schema.NetworkPolicy, visit func(at syntax.Pointer, r schema.LabelRequirement)) {
	inSelector := func(at syntax.Pointer, selector schema.LabelSelector) {
		for _, r := range lists.Filter(selector, isAboutNodes) {
			visit(at, r)
		}
	}
	inPeers := func(at syntax.Pointer, field string, rules []schema.PolicyRule) {
		for i, rule := range rules {
			for j, peer := range rule.Peers {
				if peer.Pods != nil && slices.ContainsFunc(*peer.Pods, isAboutNodes) {
					inSelector(at.Item(i).Field(field).Item(j).Field("podSelector"), *peer.Pods)
				}
			}
		}
	}

	inSelector("/spec/podSelector", p.Pods)
	inPeers("/spec/ingress", "from", p.Ingress.Rules)
	inPeers("/spec/egress", "to", p.Egress.Rules)
}

func isAboutNodes(r schema.LabelRequirement) bool {
	return r.Key == schema.NodeLabel || r.Key == hostnameLabel
}
