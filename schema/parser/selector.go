package parser

import (
	"fmt"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// maxHints limits the suggestions of one Parse: each searches many names.
const maxHints = 50

// label is a label in a namespace.
type label struct{ namespace, key, value string }

// labelIndex is objects, such as pods, by label.
type labelIndex[T any] map[label][]T

// labelsOf returns the labels of a pod.
func labelsOf(p *schema.Pod) []label {
	out := make([]label, 0, len(p.Labels)+1)
	for key, value := range p.AllLabels() {
		out = append(out, label{p.Namespace, key, value})
	}
	return out
}

// selectorRule warns of a service whose selector matches no pod, and of named
// target ports that none of the selected pods has.
func (c *serviceChecker) selectorRule(doc *document, nodes roster, hints *selectorHints) {
	service := doc.completed.service
	if len(service.Selector) == 0 || service.Type == schema.ExternalName {
		return
	}
	matched, missing := c.selectPods(doc)
	if c.nodeKeyRule(doc, matched, nodes) {
		return
	}
	if len(c.cluster.RuntimePods) > 0 {
		return // containers may match
	}
	if !matched {
		c.warn(doc, "/spec/selector", "selector %s matches no Pod%s", schema.SelectorText(service.Selector), hints.text(service))
		return
	}
	for _, i := range missing {
		p := service.Ports[i]
		c.warn(doc, syntax.Pointer("/spec/ports").Item(i).Field("targetPort"),
			"no Pod that the service selects has a %s port named %q", p.Protocol, p.Target.Name)
	}
}

// selectPods looks for the pods of a service. It returns the indices of the
// ports whose named target port none of them has, and counts the service's
// entries.
func (c *serviceChecker) selectPods(doc *document) (matched bool, missing []int) {
	service := doc.completed.service
	for i, p := range service.Ports {
		if p.Target.Number == 0 {
			missing = append(missing, i)
		}
	}
	weights := 0
	for _, pod := range c.podsByLabel.candidates(service.Namespace, service.Selector) {
		if len(service.Selector) > 1 && !selectsPod(service.Selector, pod) {
			continue
		}
		matched = true
		weights += pod.Weight
		missing = slices.DeleteFunc(missing, func(i int) bool {
			p := service.Ports[i]
			return slices.ContainsFunc(pod.Ports, func(c schema.ContainerPort) bool { return c.Name == p.Target.Name && c.Protocol == p.Protocol })
		})
		if c.entries > maxEntries && len(missing) == 0 {
			break // entriesRule will refuse the tree: do not spend more time on it
		}
	}
	c.countEntries(doc, weights)
	return matched, missing
}

// candidates returns the objects that have the rarest label of the selector.
func (x labelIndex[T]) candidates(namespace string, selector map[string]string) []T {
	return x[x.rarest(namespace, selector)]
}

// rarest returns the label of the selector that the fewest objects have.
func (x labelIndex[T]) rarest(namespace string, selector map[string]string) label {
	var rarest label
	for key, value := range selector {
		if l := (label{namespace, key, value}); rarest == (label{}) || len(x[l]) < len(x[rarest]) {
			rarest = l
		}
	}
	return rarest
}

// selects reports whether the labels include all of the selector.
func selects(selector, labels map[string]string) bool {
	for key, value := range selector {
		if have, ok := labels[key]; !ok || have != value {
			return false
		}
	}
	return true
}

// selectsPod is selects for the labels of a pod, which include its node.
func selectsPod(selector map[string]string, p *schema.Pod) bool {
	for key, value := range selector {
		if have, ok := p.Label(key); !ok || have != value {
			return false
		}
	}
	return true
}

// selectorHints suggests corrections for selectors that match nothing.
type selectorHints struct {
	pods   labelIndex[*schema.Pod]
	count  int
	values map[string]map[string][]string // by namespace and key; made for the first hint
}

// text returns the second half of a message, or "".
func (h *selectorHints) text(service *schema.Service) string {
	if h.count++; h.count > maxHints {
		return ""
	}
	if h.values == nil {
		h.collect()
	}
	namespace, here := service.Namespace, h.values[service.Namespace]
	for _, key := range slices.Sorted(maps.Keys(service.Selector)) {
		value := service.Selector[key]
		if len(h.pods[label{namespace, key, value}]) > 0 {
			continue
		}
		if key == schema.NodeLabel {
			return fmt.Sprintf("; no Pod of the namespace is on %s", value)
		}
		if near := suggest.Nearest(value, here[key]); near != "" {
			return fmt.Sprintf("; %s %s=%s", podsHave(len(h.pods[label{namespace, key, near}])), key, near)
		}
		near := suggest.Nearest(key, slices.Collect(maps.Keys(here)))
		if n := len(h.pods[label{namespace, near, value}]); n > 0 {
			return fmt.Sprintf("; %s %s=%s", podsHave(n), near, value)
		}
	}
	return h.elsewhere(service)
}

func (h *selectorHints) collect() {
	h.values = map[string]map[string][]string{}
	for k := range h.pods {
		if h.values[k.namespace] == nil {
			h.values[k.namespace] = map[string][]string{}
		}
		h.values[k.namespace][k.key] = append(h.values[k.namespace][k.key], k.value)
	}
}

// elsewhere looks for pods of other namespaces, and for the labels on different
// pods.
func (h *selectorHints) elsewhere(service *schema.Service) string {
	for _, namespace := range slices.Sorted(maps.Keys(h.values)) {
		n := 0
		for _, p := range h.pods.candidates(namespace, service.Selector) {
			if selectsPod(service.Selector, p) {
				n++
			}
		}
		if n > 0 {
			them := "them"
			if len(service.Selector) == 1 {
				them = "it"
			}
			return fmt.Sprintf("; in namespace %s %s %s", namespace, podsHave(n), them)
		}
	}
	for key, value := range service.Selector {
		if len(h.pods[label{service.Namespace, key, value}]) == 0 {
			return ""
		}
	}
	return "; no Pod has all of these labels"
}

func podsHave(n int) string {
	if n == 1 {
		return "1 Pod has"
	}
	return fmt.Sprintf("%d Pods have", n)
}
