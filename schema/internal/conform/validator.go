// Package conform checks values against the JSON Schema of their kind, and explains the schema and its violations to people.
package conform

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v5"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/text"
)

// schemaURL is only a name. Nothing is fetched. A relative one would need access to the
// working directory.
const schemaURL = "file:///poplin.schema.json"

// Finding is something wrong at a place of one document.
type Finding struct {
	At      syntax.Pointer
	OnKey   bool // about the field's name, not its value
	Missing bool // about a field that is not there
	Unknown bool // about a field that the schema does not have
	Message string
}

// Validator has the compiled schema of every kind, and the source of the schema
// for messages.
type Validator struct {
	kinds     map[string]func() *jsonschema.Schema
	names     []string            // of the kinds
	annotated map[string][]string // see Annotations
	raw       map[string]any
	formats   map[string]formats.Format
}

// Shared returns the validator of all parsers. It does not change.
var Shared = sync.OnceValue(newValidator)

// newValidator reads the embedded schema. Like regexp.MustCompile, it panics if that
// is invalid, which any test notices.
func newValidator() *Validator {
	v := &Validator{formats: formats.All(), kinds: map[string]func() *jsonschema.Schema{}}
	var source struct {
		Definitions map[string]json.RawMessage `json:"$defs"`
	}
	if err := errors.Join(json.Unmarshal(schema.Schema(), &v.raw), json.Unmarshal(schema.Schema(), &source)); err != nil {
		panic(err)
	}

	for _, kind := range v.raw["oneOf"].([]any) {
		v.names = append(v.names, path.Base(kind.(map[string]any)["$ref"].(string)))
	}

	v.raw = v.resolve(v.raw)

	v.annotated = map[string][]string{}
	for _, kind := range v.names {
		v.kinds[kind] = sync.OnceValue(func() *jsonschema.Schema { return v.compile(kind, source.Definitions) })
		if at := "/$defs/" + kind + "/properties/metadata/properties/annotations"; v.lookup(at) != nil {
			v.annotated[kind] = slices.Sorted(maps.Keys(v.lookup(at + "/properties")))
		}
	}
	return v
}

// reference matches a $ref. Its group is the definition into which it leads.
var reference = text.Pattern(`"#/\$defs/(\w+)`)

// compile compiles the schema of a kind from the definitions that it needs. The library checks
// all that it gets, and that takes longer for the whole schema than parsing a small tree.
func (v *Validator) compile(kind string, definitions map[string]json.RawMessage) *jsonschema.Schema {
	needed := map[string]json.RawMessage{}
	for names := []string{kind}; len(names) > 0; names = names[1:] {
		if name := names[0]; needed[name] == nil {
			needed[name] = definitions[name]
			for _, match := range reference().FindAllSubmatch(needed[name], -1) {
				names = append(names, string(match[1]))
			}
		}
	}
	source, _ := json.Marshal(map[string]any{"$defs": needed}) // they are valid JSON

	c := jsonschema.NewCompiler()
	c.Draft = jsonschema.Draft2020
	// Without this the library treats formats of this draft as comments.
	c.AssertFormat = true
	for name, f := range v.formats {
		c.Formats[name] = func(value any) bool {
			s, isString := value.(string)
			return !isString || f.OK(s)
		}
	}
	if err := c.AddResource(schemaURL, bytes.NewReader(source)); err != nil {
		panic(err)
	}
	return c.MustCompile(schemaURL + "#/$defs/" + kind)
}

// resolve merges what $ref refers to into the schemas that have one.
func (v *Validator) resolve(schema map[string]any) map[string]any {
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

// Definition returns the schema of a kind, with its references resolved. It must not be changed.
func (v *Validator) Definition(kind string) map[string]any {
	definition, _ := v.raw["$defs"].(map[string]any)[kind].(map[string]any)
	return definition
}

// Annotations returns the annotations that the schema names for a kind. ok is false if the kind has no such field.
func (v *Validator) Annotations(kind string) (names []string, ok bool) {
	names, ok = v.annotated[kind]
	return names, ok
}

// Check returns what the schema of a kind refuses in a document, and the fields without effect.
// It may set empty fields to null, see omitEmpty.
func (v *Validator) Check(kind string, document *syntax.Node) ([]Finding, []HarmlessUse) {
	fields := v.Definition(kind)
	findings := v.validate(kind, document)
	if len(findings) > 0 && omitEmpty(document, fields) {
		findings = v.validate(kind, document)
	}

	var walk fieldWalk
	walk.walk(document, fields)
	return findings, walk.harmless
}

// validate returns what the schema of the kind refuses, in any order.
func (v *Validator) validate(kind string, document *syntax.Node) []Finding {
	err := v.kinds[kind]().Validate(document.JSON())
	if err == nil {
		return nil
	}
	var invalid *jsonschema.ValidationError
	if !errors.As(err, &invalid) {
		return []Finding{{Message: err.Error()}}
	}
	var findings []Finding
	v.collect(document, invalid, &findings)
	if len(findings) >= maxFindings {
		findings = append(findings, Finding{Message: "the document has too many errors to count; correct the first ones"})
	}
	return findings
}

// maxFindings ends the search for more. Each takes a kilobyte until it is printed, and a file can have half a million.
const maxFindings = 20_000

// collect collects the leaves of a tree of errors. For anyOf the schema has one
// message for all branches.
func (v *Validator) collect(document *syntax.Node, e *jsonschema.ValidationError, out *[]Finding) {
	location := e.AbsoluteKeywordLocation
	_, fragment, _ := strings.Cut(location, "#")
	keyword := fragment[strings.LastIndexByte(fragment, '/')+1:]
	if len(e.Causes) > 0 && keyword != "anyOf" {
		for _, cause := range e.Causes {
			if len(*out) < maxFindings {
				v.collect(document, cause, out)
			}
		}
		return
	}
	schema := v.lookup(strings.TrimSuffix(fragment, "/"+keyword))
	at := syntax.Pointer(e.InstanceLocation)
	value := document.At(at)
	if schema == nil || value == nil {
		*out = append(*out, Finding{At: at, Message: e.Message})
		return
	}
	if reason, ok := schema["x-reason"].(string); ok && schema["x-class"] == "refused" {
		*out = append(*out, Finding{At: at, OnKey: true, Message: refusal(at, value, schema, reason)})
		return
	}
	*out = append(*out, v.explain(at, value, keyword, schema, e.Message)...)
}

// refusal returns the message about a refused field. If it has a default, only
// other values are refused.
func refusal(at syntax.Pointer, value *syntax.Node, schema map[string]any, reason string) string {
	parts := at.Parts()
	name := parts[len(parts)-1]
	if _, ok := schema["default"]; ok && value.Kind != syntax.Mapping && value.Kind != syntax.Sequence {
		return fmt.Sprintf("%s: %s is refused: %s", name, value.Text, reason)
	}
	return fmt.Sprintf("field %q is refused: %s", name, reason)
}

// lookup follows a pointer into the source of the schema.
func (v *Validator) lookup(fragment string) map[string]any {
	var at any = v.raw
	for _, part := range syntax.Pointer(fragment).Parts() {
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
func (v *Validator) explain(at syntax.Pointer, value *syntax.Node, keyword string, schema map[string]any, fallback string) []Finding {
	// The message of an object is about the fields of which anyOf requires one.
	isObject := schema["type"] == "object"
	if message, ok := schema["x-message"].(string); ok && (keyword == "anyOf" || !isObject) {
		return []Finding{{At: at, Missing: isObject, Message: message}}
	}
	one := func(format string, args ...any) []Finding {
		return []Finding{{At: at, Message: fmt.Sprintf(format, args...)}}
	}
	switch keyword {
	case "additionalProperties":
		return unknownFields(at, value, schema)
	case "required":
		return missingFields(at, value, schema)
	case "type":
		return one("must be %s, but is %s", typeWords(schema["type"]), value.Kind)
	case "enum", "const":
		return one("%s", explainEnum(value, schema))
	case "format":
		name, _ := schema["format"].(string)
		return one("%q must be %s%s", value.Text, v.formats[name].What, formats.Hint(name, value.Text))
	case "minimum", "maximum":
		return one("%s must be between %v and %v", value.Text, schema["minimum"], schema["maximum"])
	case "minItems", "maxItems":
		return one("must have %s, but this list has %d", countWords(schema, "minItems", "maxItems"), len(value.Items))
	case "minLength":
		return one("must not be empty")
	}
	return one("%s", fallback)
}

func unknownFields(at syntax.Pointer, value *syntax.Node, schema map[string]any) []Finding {
	properties, _ := schema["properties"].(map[string]any)
	known := slices.Collect(maps.Keys(properties))
	var findings []Finding
	for key := range value.Entries {
		if _, ok := properties[key]; ok {
			continue
		}
		message := fmt.Sprintf("unknown field %q", key) + suggest.DidYouMean(key, known)
		findings = append(findings, Finding{At: at.Field(key), OnKey: true, Unknown: true, Message: message})
	}
	return findings
}

func missingFields(at syntax.Pointer, value *syntax.Node, schema map[string]any) []Finding {
	required, _ := schema["required"].([]any)
	var findings []Finding
	for _, name := range required {
		if name, _ := name.(string); value.Get(name) == nil {
			findings = append(findings, Finding{At: at, Missing: true, Message: fmt.Sprintf("field %q is missing", name)})
		}
	}
	return findings
}

func explainEnum(value *syntax.Node, schema map[string]any) string {
	allowed, _ := schema["enum"].([]any)
	if c, ok := schema["const"]; ok {
		allowed = []any{c}
	}
	words := make([]string, len(allowed))
	for i, a := range allowed {
		words[i] = fmt.Sprint(a)
	}
	what := value.Kind.String()
	if value.Kind != syntax.Mapping && value.Kind != syntax.Sequence {
		what = fmt.Sprintf("%q", value.Text)
	}
	return fmt.Sprintf("must be %s, but is %s", JoinOr(words), what) + suggest.DidYouMean(value.Text, words)
}

// JoinOr joins words: a, b or c.
func JoinOr(words []string) string {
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
