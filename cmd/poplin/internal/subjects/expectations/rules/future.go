package rules

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	// newNamespace and anyValue are no valid names, so no document can have them.
	newNamespace = "{new}"
	anyValue     = "…"

	// maxExamples limits the combinations of the values in one selector. Beyond it, each further value is tried in one.
	maxExamples = 1000
)

// futurePods returns pods that stand for all that could be added: one without labels, and for each peer in the policies of
// some servers, those with just the labels that it asks for. More labels cannot make a pod less of an allowed client, so
// if all of these are allowed or stopped, every new pod is. named has the namespaces that the Expectation tells apart.
func (w *world) futurePods(servers []*schema.Pod, named []string) (out []reach.Client) {
	seen := map[schema.Name]bool{}
	add := func(namespace string, labels map[string]string) {
		name := schema.Name{Namespace: namespace, Name: "{" + schema.SelectorText(labels) + "}"}
		if !seen[name] {
			seen[name] = true
			out = append(out, reach.Client{Future: &schema.Pod{Meta: schema.Meta{Name: name, Labels: labels}}})
		}
	}

	named = append([]string{newNamespace}, named...)
	for _, namespace := range named {
		add(namespace, nil)
	}

	var policies []*schema.NetworkPolicy
	for _, p := range servers {
		policies = lists.AppendNew(policies, w.rules.Isolating(policy.Ingress, p)...)
	}

	for _, p := range policies {
		for _, rule := range p.Ingress.Rules {
			for _, peer := range rule.Peers {
				for _, namespace := range w.namespacesFor(p, peer, named) {
					for _, labels := range w.examples(peer.Pods) {
						add(namespace, labels)
					}
				}
			}
		}
	}
	return out
}

// namespacesFor returns the namespaces in which a peer may match pods. A namespace gets labels only from a document, so
// the others differ only by their names.
func (w *world) namespacesFor(p *schema.NetworkPolicy, peer schema.PolicyPeer, named []string) []string {
	switch {
	case peer.Block != nil:
		return nil
	case peer.Namespaces == nil:
		return []string{p.Namespace}
	}

	out := slices.Clone(named)
	for _, r := range *peer.Namespaces {
		if r.Key == schema.NamespaceNameLabel {
			out = append(out, r.Values...)
		}
	}
	return append(out, lists.Map(w.config.Namespaces, func(n *schema.Namespace) string { return n.Meta.Name.Name })...)
}

// examples returns the smallest sets of labels that a selector can match.
func (w *world) examples(selector *schema.LabelSelector) []map[string]string {
	out := []map[string]string{{}}
	if selector == nil {
		return out
	}

	for _, r := range *selector {
		values := r.Values
		switch hasValues := func(o schema.LabelRequirement) bool { return o.Key == r.Key && o.Operator == schema.LabelIn }; {
		case r.Operator == schema.LabelExists && !slices.ContainsFunc(*selector, hasValues):
			values = []string{anyValue}
			if classes := w.config.Cluster.Ingress.Classes; r.Key == schema.ProxyLabel && len(classes) > 0 {
				values = lists.Map(classes, func(c schema.IngressClass) string { return c.Name })
			}
		case r.Operator != schema.LabelIn:
			continue
		}

		var next []map[string]string
		for i, labels := range out {
			for j, value := range values {
				if len(next) < maxExamples || i == 0 || j == 0 {
					next = append(next, maps.Clone(labels))
					next[len(next)-1][r.Key] = value
				}
			}
		}
		out = next
	}
	return out
}
