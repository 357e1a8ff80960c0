package parser

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v5"

	"github.com/poplin-net/poplin/schema"
)

// schemaURL is only a name. Nothing is fetched. A relative one would need access to the
// working directory.
const schemaURL = "file:///poplin.schema.json"

// validator has the compiled schema of every kind, and the source of the schema
// for messages.
type validator struct {
	kinds     func() map[string]*jsonschema.Schema
	shortcuts map[string]*shortcut // of kinds
	raw       map[string]any
	formats   map[string]format
}

// sharedValidator returns the validator of all parsers. It does not change.
var sharedValidator = sync.OnceValue(newValidator)

// newValidator reads the embedded schema. Like regexp.MustCompile, it panics if that
// is invalid, which any test notices.
func newValidator() *validator {
	v := &validator{shortcuts: map[string]*shortcut{}, formats: formats()}
	v.kinds = sync.OnceValue(v.compile)
	if err := json.Unmarshal(schema.Schema(), &v.raw); err != nil {
		panic(err)
	}

	all := shortcuts{definitions: v.lookup("/$defs"), formats: v.formats, made: map[string]*shortcut{}}
	for _, kind := range documentKinds {
		v.shortcuts[kind.name] = all.named(kind.name)
	}

	v.raw = v.resolve(v.raw)
	return v
}

// compile compiles the schema of every kind. That takes longer than parsing a small tree.
func (v *validator) compile() map[string]*jsonschema.Schema {
	c := jsonschema.NewCompiler()
	c.Draft = jsonschema.Draft2020
	// Without this the library treats formats of this draft as comments.
	c.AssertFormat = true
	for name, f := range v.formats {
		c.Formats[name] = func(value any) bool {
			s, isString := value.(string)
			return !isString || f.ok(s)
		}
	}
	if err := c.AddResource(schemaURL, bytes.NewReader(schema.Schema())); err != nil {
		panic(err)
	}

	kinds := map[string]*jsonschema.Schema{}
	for _, kind := range documentKinds {
		kinds[kind.name] = c.MustCompile(schemaURL + "#/$defs/" + kind.name)
	}
	return kinds
}

// resolve merges what $ref refers to into the schemas that have one.
func (v *validator) resolve(schema map[string]any) map[string]any {
	out := maps.Clone(schema)
	if ref, ok := schema["$ref"].(string); ok {
		out = maps.Clone(v.lookup(strings.TrimPrefix(ref, "#")))
		maps.Copy(out, schema)
		delete(out, "$ref")
	}
	for name, value := range out {
		if value, ok := value.(map[string]any); ok {
			out[name] = v.resolve(value)
		}
	}
	return out
}

// validate returns everything that the schema of the kind refuses, in any
// order.
func (v *validator) validate(kind string, document *node) []finding {
	if v.shortcuts[kind].accepts(document) {
		return nil
	}

	err := v.kinds()[kind].Validate(document.json())
	if err == nil {
		return nil
	}
	var invalid *jsonschema.ValidationError
	if !errors.As(err, &invalid) {
		return []finding{{message: err.Error()}}
	}
	var findings []finding
	v.collect(document, invalid, &findings)
	return findings
}

// collect collects the leaves of a tree of errors. For anyOf the schema has one
// message for all branches.
func (v *validator) collect(document *node, e *jsonschema.ValidationError, out *[]finding) {
	location := e.AbsoluteKeywordLocation
	_, fragment, _ := strings.Cut(location, "#")
	keyword := fragment[strings.LastIndexByte(fragment, '/')+1:]
	if len(e.Causes) > 0 && keyword != "anyOf" {
		for _, cause := range e.Causes {
			v.collect(document, cause, out)
		}
		return
	}
	schema := v.lookup(strings.TrimSuffix(fragment, "/"+keyword))
	at := pointer(e.InstanceLocation)
	value := document.at(at)
	if schema == nil || value == nil {
		*out = append(*out, finding{at: at, message: e.Message})
		return
	}
	if reason, ok := schema["x-reason"].(string); ok && schema["x-class"] == "refused" {
		*out = append(*out, finding{at: at, onKey: true, message: refusal(at, value, schema, reason)})
		return
	}
	*out = append(*out, v.explain(at, value, keyword, schema, e.Message)...)
}

// refusal returns the message about a refused field. If it has a default, only
// other values are refused.
func refusal(at pointer, value *node, schema map[string]any, reason string) string {
	parts := at.parts()
	name := parts[len(parts)-1]
	if _, ok := schema["default"]; ok && value.kind != kindMapping && value.kind != kindSequence {
		return fmt.Sprintf("%s: %s is refused: %s", name, value.text, reason)
	}
	return fmt.Sprintf("field %q is refused: %s", name, reason)
}

// lookup follows a pointer into the source of the schema.
func (v *validator) lookup(fragment string) map[string]any {
	var at any = v.raw
	for _, part := range pointer(fragment).parts() {
		switch x := at.(type) {
		case map[string]any:
			at = x[part]
		default:
			return nil
		}
	}
	m, _ := at.(map[string]any)
	return m
}

// explain returns the findings for a keyword that failed.
func (v *validator) explain(at pointer, value *node, keyword string, schema map[string]any, fallback string) []finding {
	// The message of an object is about the fields of which anyOf requires one.
	isObject := schema["type"] == "object"
	if message, ok := schema["x-message"].(string); ok && (keyword == "anyOf" || !isObject) {
		return []finding{{at: at, missing: isObject, message: message}}
	}
	one := func(format string, args ...any) []finding {
		return []finding{{at: at, message: fmt.Sprintf(format, args...)}}
	}
	switch keyword {
	case "additionalProperties":
		return unknownFields(at, value, schema)
	case "required":
		return missingFields(at, value, schema)
	case "type":
		return one("must be %s, but is %s", typeWords(schema["type"]), value.kind)
	case "enum", "const":
		return one("%s", explainEnum(value, schema))
	case "format":
		name, _ := schema["format"].(string)
		return one("%q must be %s", value.text, v.formats[name].what)
	case "minimum", "maximum":
		return one("%s must be between %v and %v", value.text, schema["minimum"], schema["maximum"])
	case "minItems", "maxItems":
		return one("must have %s, but this list has %d", countWords(schema, "minItems", "maxItems"), len(value.items))
	case "minLength":
		return one("must not be empty")
	}
	return one("%s", fallback)
}

func unknownFields(at pointer, value *node, schema map[string]any) []finding {
	properties, _ := schema["properties"].(map[string]any)
	known := slices.Collect(maps.Keys(properties))
	var findings []finding
	for key := range value.entries {
		if _, ok := properties[key]; ok {
			continue
		}
		message := fmt.Sprintf("unknown field %q", key) + DidYouMean(key, known)
		findings = append(findings, finding{at: at.field(key), onKey: true, unknown: true, message: message})
	}
	return findings
}

func missingFields(at pointer, value *node, schema map[string]any) []finding {
	required, _ := schema["required"].([]any)
	var findings []finding
	for _, name := range required {
		if name, _ := name.(string); value.get(name) == nil {
			findings = append(findings, finding{at: at, missing: true, message: fmt.Sprintf("field %q is missing", name)})
		}
	}
	return findings
}

func explainEnum(value *node, schema map[string]any) string {
	allowed, _ := schema["enum"].([]any)
	if c, ok := schema["const"]; ok {
		allowed = []any{c}
	}
	words := make([]string, len(allowed))
	for i, a := range allowed {
		words[i] = fmt.Sprint(a)
	}
	what := value.kind.String()
	if value.kind != kindMapping && value.kind != kindSequence {
		what = fmt.Sprintf("%q", value.text)
	}
	return fmt.Sprintf("must be %s, but is %s", joinOr(words), what) + DidYouMean(value.text, words)
}

// joinOr joins words: a, b or c.
func joinOr(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	last := len(words) - 1
	return strings.Join(words[:last], ", ") + " or " + words[last]
}

func typeWords(t any) string {
	words := map[string]string{
		"object": "a map", "array": "a list", "string": "a string", "integer": "a whole number",
		"number": "a number", "boolean": "true or false", "null": "nothing",
	}
	if list, ok := t.([]any); ok {
		var out []string
		for _, name := range list {
			out = append(out, words[fmt.Sprint(name)])
		}
		return strings.Join(out, " or ")
	}
	return words[fmt.Sprint(t)]
}

func countWords(schema map[string]any, least, most string) string {
	low, hasLow := schema[least].(float64)
	high, hasHigh := schema[most].(float64)
	switch {
	case hasLow && hasHigh && low == high:
		return fmt.Sprintf("exactly %v element", low)
	case hasLow && hasHigh && high > low+1:
		return fmt.Sprintf("%v to %v elements", low, high)
	case hasLow && hasHigh:
		return fmt.Sprintf("%v or %v elements", low, high)
	case hasLow:
		return fmt.Sprintf("at least %v element", low)
	}
	return fmt.Sprintf("at most %v elements", high)
}
