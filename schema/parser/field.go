package parser

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// harmlessUse is a field that is accepted and has no effect.
type harmlessUse struct {
	at     pointer
	name   string // the path without indices: spec.containers[].image
	reason string
}

// fieldWalk looks for harmless fields and unknown annotations in a document.
type fieldWalk struct {
	harmless []harmlessUse
	findings []finding
	steps    []walkStep // from the root to the current value
}

// walkStep is a field, or else the element of a list.
type walkStep struct {
	field string
	index int
}

// place returns the pointer to the current value, and its path without indices.
func (w *fieldWalk) place() (at pointer, name string) {
	for _, step := range w.steps {
		if step.field == "" {
			at, name = at.item(step.index), name+"[]"
		} else {
			at, name = at.field(step.field), name+"."+step.field
		}
	}
	return at, strings.TrimPrefix(name, ".")
}

// descend walks a part of the current value.
func (w *fieldWalk) descend(step walkStep, n *node, schema map[string]any) {
	w.steps = append(w.steps, step)
	w.walk(n, schema)
	w.steps = w.steps[:len(w.steps)-1]
}

// walk looks at a value with its schema.
func (w *fieldWalk) walk(n *node, schema map[string]any) {
	properties, _ := schema["properties"].(map[string]any)
	elements, _ := schema["items"].(map[string]any)
	switch {
	case schema["x-class"] == "harmless":
		fallback, hasDefault := schema["default"]
		isDefault := n.kind == kindNull || hasDefault && fmt.Sprint(fallback) == fmt.Sprint(n.json())
		empty := (n.kind == kindMapping || n.kind == kindSequence) && len(n.items) == 0
		if schema["x-silent"] != true && !isDefault && !empty {
			at, name := w.place()
			reason, _ := schema["x-reason"].(string)
			w.harmless = append(w.harmless, harmlessUse{at, name, reason})
		}
	case slices.Equal(w.steps, []walkStep{{field: "metadata"}, {field: "annotations"}}):
		w.annotations(n, properties)
	case n.kind == kindSequence && elements != nil:
		for i, item := range n.items {
			w.descend(walkStep{index: i}, item, elements)
		}
	case n.kind == kindMapping:
		for key, value := range n.entries {
			if p, ok := properties[key].(map[string]any); ok {
				w.descend(walkStep{field: key}, value, p)
			}
		}
	}
}

// annotations refuses unknown annotations that start with poplin/. Others are
// harmless.
func (w *fieldWalk) annotations(n *node, properties map[string]any) {
	at, name := w.place()
	foreign := false
	for key, value := range n.entries {
		switch {
		case properties[key] != nil:
		case strings.HasPrefix(key, annotationPrefix):
			known := slices.Collect(maps.Keys(properties))
			message := fmt.Sprintf("unknown annotation %q", key) + DidYouMean(key, known)
			w.findings = append(w.findings, finding{at: at.field(key), onKey: true, message: withUpgradeHint(message)})
		case restrictsAccess(key, value.text):
			reason := "Poplin does not enforce this restriction; use loadBalancerSourceRanges or a NetworkPolicy"
			w.harmless = append(w.harmless, harmlessUse{at.field(key), abbreviate(at.field(key).path(nil)), reason})
		default:
			foreign = true
		}
	}
	if foreign {
		w.harmless = append(w.harmless, harmlessUse{at, name, usedAnnotations})
	}
}

const usedAnnotations = "only annotations that start with poplin/ are used, " +
	"and on Services also load-balancer-source-ranges and MetalLB's loadBalancerIPs"

// annotationPrefix is the prefix of the annotations that poplin uses.
const annotationPrefix = "poplin/"

// omitEmpty removes "" and 0 from the fields that have x-omitempty in the schema. For the Kubernetes API
// server they are absent, and templates often write them. It reports whether it removed any.
func omitEmpty(n *node, schema map[string]any) (changed bool) {
	if elements, ok := schema["items"].(map[string]any); ok && n.kind == kindSequence {
		for _, item := range n.items {
			changed = omitEmpty(item, elements) || changed
		}
	}

	properties, _ := schema["properties"].(map[string]any)
	for key, value := range n.entries {
		p, ok := properties[key].(map[string]any)
		if !ok {
			continue
		}

		isEmpty := value.kind == kindString && value.text == "" || value.kind == kindInt && value.text == "0" && p["minimum"] != nil
		if isEmpty && p["x-omitempty"] == true {
			value.kind = kindNull
			changed = true
		}
		changed = omitEmpty(value, p) || changed
	}

	return changed
}

// fillNullLabels gives the empty value to labels that are null, as the Kubernetes
// API server does. If they were absent like other fields, a selector would match
// more pods than it names.
func fillNullLabels(document *node, k documentKind) {
	spec := document.get("spec")
	all := []*node{document.get("metadata").get("labels"), spec.get("selector"), spec.get("nodeSelector")}
	if k == ingressKind { // a template may have left a restriction empty
		all = append(all, document.get("metadata").get("annotations"))
	}
	for _, labels := range append(all, matchLabelsOf(spec)...) {
		if labels == nil {
			continue
		}

		for _, value := range labels.items {
			if value.kind == kindNull {
				value.kind = kindString
				value.text = ""
			}
		}
	}
}
