package conform

import (
	"fmt"
	"strings"

	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// HarmlessUse is a field that is accepted and has no effect.
type HarmlessUse struct {
	At     syntax.Pointer
	Name   string // the path without indices: spec.containers[].image
	Reason string
}

// fieldWalk looks for harmless fields in a document.
type fieldWalk struct {
	harmless []HarmlessUse
	steps    []walkStep // from the root to the current value
}

// walkStep is a field, or else the element of a list.
type walkStep struct {
	field string
	index int
}

// place returns the pointer to the current value, and its path without indices.
func (w *fieldWalk) place() (at syntax.Pointer, name string) {
	for _, step := range w.steps {
		if step.field == "" {
			at, name = at.Item(step.index), name+"[]"
		} else {
			at, name = at.Field(step.field), name+"."+step.field
		}
	}
	return at, strings.TrimPrefix(name, ".")
}

// descend walks a part of the current value.
func (w *fieldWalk) descend(step walkStep, n *syntax.Node, schema map[string]any) {
	w.steps = append(w.steps, step)
	w.walk(n, schema)
	w.steps = w.steps[:len(w.steps)-1]
}

// walk looks at a value with its schema.
func (w *fieldWalk) walk(n *syntax.Node, schema map[string]any) {
	properties, _ := schema["properties"].(map[string]any)
	elements, _ := schema["items"].(map[string]any)
	switch {
	case schema["x-class"] == "harmless":
		fallback, hasDefault := schema["default"]
		isDefault := n.Kind == syntax.Null || hasDefault && fmt.Sprint(fallback) == fmt.Sprint(n.JSON())
		empty := (n.Kind == syntax.Mapping || n.Kind == syntax.Sequence) && len(n.Items) == 0
		if schema["x-silent"] != true && !isDefault && !empty {
			at, name := w.place()
			reason, _ := schema["x-reason"].(string)
			w.harmless = append(w.harmless, HarmlessUse{at, name, reason})
		}
	case n.Kind == syntax.Sequence && elements != nil:
		for i, item := range n.Items {
			w.descend(walkStep{index: i}, item, elements)
		}
	case n.Kind == syntax.Mapping:
		for key, value := range n.Entries {
			if p, ok := properties[key].(map[string]any); ok {
				w.descend(walkStep{field: key}, value, p)
			}
		}
	}
}

// omitEmpty removes "" and 0 from the fields that have x-omitempty in the schema. For the Kubernetes API
// server they are absent, and templates often write them. It reports whether it removed any.
func omitEmpty(n *syntax.Node, schema map[string]any) (changed bool) {
	if elements, ok := schema["items"].(map[string]any); ok && n.Kind == syntax.Sequence {
		for _, item := range n.Items {
			changed = omitEmpty(item, elements) || changed
		}
	}

	properties, _ := schema["properties"].(map[string]any)
	for key, value := range n.Entries {
		p, ok := properties[key].(map[string]any)
		if !ok {
			continue
		}

		isEmpty := value.Kind == syntax.String && value.Text == "" || value.Kind == syntax.Int && value.Text == "0" && p["minimum"] != nil
		if isEmpty && p["x-omitempty"] == true {
			value.Kind = syntax.Null
			changed = true
		}
		changed = omitEmpty(value, p) || changed
	}

	return changed
}
