package parser

import (
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// hostnameLabel is the label of Kubernetes for the name of a Node. Pods do not have it.
const hostnameLabel = "kubernetes.io/hostname"

// ownNodeLabel warns of a Pod that claims another node by a label. The true value is harmless.
func (c *conversion) ownNodeLabel(p *schema.Pod) {
	if value, isSet := p.Labels[schema.NodeLabel]; isSet && (value != p.NodeName || value == "") {
		c.warn(syntax.Pointer("/metadata/labels").Field(schema.NodeLabel),
			"the label is ignored: for selectors, %s is always the name of the pod's node; remove it, or use another key", schema.NodeLabel)
	}
}

// nodeKeyRule warns of a Service that selects a node in a way that cannot work, and reports whether it did.
// matched says that the selector matches a Pod.
func (c *checker) nodeKeyRule(doc *document, matched bool) (warned bool) {
	selector, at := doc.completed.service.Selector, syntax.Pointer("/spec/selector")

	if node, found := selector[schema.NodeLabel]; found && c.warnOfMissingNode(doc, at.Field(schema.NodeLabel), node) {
		return true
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

// warnOfMissingNode warns if no pod can be on a node, and reports whether it did. Without Node documents, any name may be that of a node.
func (c *checker) warnOfMissingNode(doc *document, at syntax.Pointer, node string) (warned bool) {
	switch {
	case node == "":
		c.warn(doc, at, "%s needs the name of a node; without one, it matches nothing", schema.NodeLabel)
	case len(c.nodes) > 0 && find(c.nodes, schema.Name{Name: node}) == nil:
		var names []string
		for _, n := range c.nodes {
			names = append(names, n.meta.Name.Name)
		}
		c.warn(doc, at, "%s=%s matches nothing, because Node %s does not exist%s", schema.NodeLabel, node, node, DidYouMean(node, names))
	default:
		return false
	}
	return true
}

// policyNodeRule is nodeKeyRule for the pod selectors of policies.
func (c *checker) policyNodeRule() {
	for _, doc := range c.policies {
		c.checkSelectedNodes(doc, "/spec/podSelector", doc.policy.Pods)
		c.checkPeerNodes(doc, "/spec/ingress", "from", doc.policy.Ingress.Rules)
		c.checkPeerNodes(doc, "/spec/egress", "to", doc.policy.Egress.Rules)
	}
}

// checkPeerNodes checks the peers of some rules, which are in the given field of each.
func (c *checker) checkPeerNodes(doc *document, at syntax.Pointer, field string, rules []schema.PolicyRule) {
	for i, rule := range rules {
		for j, peer := range rule.Peers {
			if peer.Pods != nil && slices.ContainsFunc(*peer.Pods, isAboutNodes) {
				c.checkSelectedNodes(doc, at.Item(i).Field(field).Item(j).Field("podSelector"), *peer.Pods)
			}
		}
	}
}

func isAboutNodes(r schema.LabelRequirement) bool {
	return r.Key == schema.NodeLabel || r.Key == hostnameLabel
}

func (c *checker) checkSelectedNodes(doc *document, at syntax.Pointer, selector schema.LabelSelector) {
	hasHostname := func(p *document) bool { return p.pod.Labels[hostnameLabel] != "" }

	for _, r := range selector {
		switch {
		case r.Key == schema.NodeLabel:
			for _, node := range r.Values {
				c.warnOfMissingNode(doc, at, node)
			}
		case r.Key == hostnameLabel && !slices.ContainsFunc(c.pods, hasHostname):
			c.warn(doc, at, "pods and containers do not get the label %s from their node; to select those on a node, use %s",
				hostnameLabel, schema.NodeLabel)
		}
	}
}
