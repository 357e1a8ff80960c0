package conform

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// TestSchemaText checks that every field has a description and a known class,
// that every refused field has a reason, and that the examples are valid.
func TestSchemaText(t *testing.T) {
	v := newValidator()
	var walk func(path string, x any)
	walk = func(path string, x any) {
		m, ok := x.(map[string]any)
		if !ok {
			return
		}
		if properties, ok := m["properties"].(map[string]any); ok {
			for name, p := range properties {
				p, _ := p.(map[string]any)
				if p["description"] == nil {
					t.Errorf("%s/%s: no description", path, name)
				}
				class := p["x-class"]
				if class != nil && class != "harmless" && class != "refused" {
					t.Errorf("%s/%s: class %v", path, name, class)
				}
				if class == "refused" && p["x-reason"] == nil {
					t.Errorf("%s/%s: refused without a reason", path, name)
				}
				if format, ok := p["format"].(string); ok && v.formats[format].OK == nil {
					t.Errorf("%s/%s: no format %q", path, name, format)
				}
			}
		}
		for name, child := range m {
			if name != "default" && name != "examples" {
				walk(path+"/"+name, child)
			}
		}
	}
	walk("", v.raw)
	for _, k := range v.names {
		examples, _ := v.lookup("/$defs/" + k)["examples"].([]any)
		for i, example := range examples {
			if err := v.kinds[k]().Validate(example); err != nil {
				t.Errorf("%s: example %d: %v", k, i, err)
			}
		}
	}
}

// TestClasses gives each harmless and refused field of the schema a value and
// checks the diagnostics.
func TestClasses(t *testing.T) {
	v := newValidator()
	n := 0
	for _, k := range v.names {
		var walk func(path []string, f map[string]any)
		walk = func(path []string, schema map[string]any) {
			properties, _ := schema["properties"].(map[string]any)
			for name, p := range properties {
				p := p.(map[string]any)
				here := append(slices.Clone(path), name)
				if p["x-class"] == nil {
					walk(here, p)
					if items, ok := p["items"].(map[string]any); ok {
						walk(append(here, "[]"), items)
					}
					continue
				}
				if k == "List" {
					continue
				}
				n++
				t.Run(k+"."+strings.Join(here, "."), func(t *testing.T) { checkClass(t, v, k, here, p) })
			}
		}
		walk(nil, v.lookup("/$defs/"+k))
	}
	if n < 100 {
		t.Errorf("found only %d fields", n)
	}
}

// checkClass sets the field at a path to a value and, if it has one, to its
// default.
func checkClass(t *testing.T, v *Validator, k string, path []string, p map[string]any) {
	p0 := syntax.Pointer("")
	for _, step := range path {
		if step == "[]" {
			step = "0"
		}
		p0 = p0.Field(step)
	}
	if fallback, ok := p["default"]; ok {
		findings, uses := judge(t, v, k, path, fallback)
		for _, f := range findings {
			if f.At == p0 {
				t.Errorf("the default %v is refused: %s", fallback, f.Message)
			}
		}
		if len(uses) > 0 {
			t.Errorf("the default %v causes a warning", fallback)
		}
	}
	value := map[string]any{"array": []any{map[string]any{}}, "integer": 7, "string": "other", "object": map[string]any{"x": "y"}}[fmt.Sprint(p["type"])]
	if value == nil {
		value = "other"
	}
	if enum, ok := p["enum"].([]any); ok && p["x-class"] == "harmless" {
		value = enum[len(enum)-1]
	}
	findings, uses := judge(t, v, k, path, value)
	refused := slices.ContainsFunc(findings, func(f Finding) bool {
		return f.At == p0 && strings.Contains(f.Message, "refused: "+fmt.Sprint(p["x-reason"]))
	})
	if want := p["x-class"] == "refused"; refused != want {
		t.Errorf("refused: %v, want %v (%v)", refused, want, findings)
	}
	if want := p["x-class"] == "harmless" && p["x-silent"] == nil; (len(uses) == 1) != want {
		t.Errorf("%d warnings, want one: %v", len(uses), want)
	}
}

// judge validates a document that only has a value at a path.
func judge(t *testing.T, v *Validator, k string, path []string, value any) ([]Finding, []HarmlessUse) {
	t.Helper()
	for i := len(path) - 1; i >= 0; i-- {
		if path[i] == "[]" {
			value = []any{value}
		} else {
			value = map[string]any{path[i]: value}
		}
	}
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	nodes, errs := syntax.ReadJSON(text)
	if len(errs) > 0 || len(nodes) != 1 {
		t.Fatal(errs)
	}
	var walk fieldWalk
	walk.walk(nodes[0], v.lookup("/$defs/"+k))
	return v.validate(k, nodes[0]), walk.harmless
}
