package conform

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// shortcut recognizes values that a schema certainly accepts, without allocating. It never refuses
// a value: the library decides about all others, and explains its decision. With the library alone,
// validation takes a quarter of the processor time of a start with 10,000 services (BenchmarkValidate).
//
// A nil shortcut accepts nothing. That is the shortcut of a schema with a keyword that it does not know.
type shortcut struct {
	types  []string // empty: all
	words  []string // of const and enum; nil: all
	format func(string) bool
	also   *shortcut // of $ref

	number, length, count bounds // of an integer, a string and a list

	items      *shortcut
	properties map[string]*shortcut
	others     *shortcut // of the fields that are not in properties
	names      *shortcut
	required   []string
	anyOf      []*shortcut
}

// bounds are the smallest and the largest value that is accepted.
type bounds struct{ min, max float64 }

func (b bounds) contain(n int) bool { return b.min <= float64(n) && float64(n) <= b.max }

// accepts reports whether the schema certainly accepts a value.
func (s *shortcut) accepts(n *syntax.Node) bool {
	switch {
	case s == nil:
		return false
	case s == anything:
		return true
	case !s.also.accepts(n):
		return false
	case s.words != nil && (n.Kind != syntax.String || !slices.Contains(s.words, n.Text)):
		return false
	case s.anyOf != nil && !slices.ContainsFunc(s.anyOf, func(one *shortcut) bool { return one.accepts(n) }):
		return false
	}

	switch n.Kind {
	case syntax.Bool:
		return s.allows("boolean")
	case syntax.Int:
		i, err := strconv.ParseInt(n.Text, 0, 32)
		return err == nil && s.allows("integer") && s.number.contain(int(i))
	case syntax.String:
		return s.allows("string") && s.length.contain(utf8.RuneCountInString(n.Text)) && (s.format == nil || s.format(n.Text))
	case syntax.Sequence:
		isDoubtful := func(item *syntax.Node) bool { return !s.items.accepts(item) }
		return s.allows("array") && s.count.contain(len(n.Items)) && !slices.ContainsFunc(n.Items, isDoubtful)
	case syntax.Mapping:
		return s.allows("object") && s.acceptsFields(n)
	}
	return false
}

func (s *shortcut) allows(jsonType string) bool {
	return len(s.types) == 0 || slices.Contains(s.types, jsonType)
}

func (s *shortcut) acceptsFields(n *syntax.Node) bool {
	for i, key := range n.Keys {
		if n.Items[i].Kind == syntax.Null { // absent, as in entries
			continue
		}

		field, known := s.properties[key.Text]
		if !known {
			field = s.others
		}
		if !field.accepts(n.Items[i]) || !s.names.accepts(key) {
			return false
		}
	}

	return !slices.ContainsFunc(s.required, func(name string) bool { return n.Get(name) == nil })
}

// anything is the shortcut of a missing schema.
var anything = &shortcut{}

// shortcuts makes the shortcuts of the definitions in the source of the JSON Schema, each only once.
type shortcuts struct {
	definitions map[string]any
	formats     map[string]formats.Format
	made        map[string]*shortcut
}

// named returns the shortcut of a definition.
func (m shortcuts) named(name string) *shortcut {
	if _, ok := m.made[name]; !ok {
		m.made[name] = nil // for a definition that refers to itself
		m.made[name] = m.of(m.definitions[name])
	}
	return m.made[name]
}

// of returns the shortcut of a schema, as encoding/json has decoded it.
func (m shortcuts) of(source any) *shortcut {
	keywords, isObject := source.(map[string]any)
	if !isObject {
		return nil // false, or a form that the schema does not use
	}

	all := bounds{math.Inf(-1), math.Inf(1)}
	s := &shortcut{also: anything, items: anything, others: anything, names: anything, number: all, length: all, count: all}
	for keyword, value := range keywords {
		if !m.addKeyword(s, keyword, value) {
			return nil
		}
	}
	return s
}

// addKeyword adds a keyword to a shortcut, and reports whether it knows the keyword.
func (m shortcuts) addKeyword(s *shortcut, keyword string, value any) bool {
	text, _ := value.(string)
	number, _ := value.(float64)

	switch keyword {
	case "$ref":
		s.also = m.named(strings.TrimPrefix(text, "#/$defs/"))
	case "type":
		s.types = textsIn(value)
	case "const", "enum":
		isFirst := s.words == nil
		s.words = textsIn(value)
		return isFirst && (keyword == "enum" || text != "")
	case "format":
		s.format = m.formats[text].OK
		return s.format != nil
	case "minimum":
		s.number.min = number
	case "maximum":
		s.number.max = number
	case "minLength":
		s.length.min = number
	case "minItems":
		s.count.min = number
	case "maxItems":
		s.count.max = number
	case "items":
		s.items = m.of(value)
	case "required":
		s.required = textsIn(value)
	case "additionalProperties":
		s.others = m.of(value)
	case "propertyNames":
		s.names = m.of(value)
	case "properties":
		properties, _ := value.(map[string]any)
		s.properties = make(map[string]*shortcut, len(properties))
		for name, property := range properties {
			s.properties[name] = m.of(property)
		}
	case "anyOf":
		list, _ := value.([]any)
		for _, one := range list {
			s.anyOf = append(s.anyOf, m.of(one))
		}
	default:
		return strings.HasPrefix(keyword, "x-") || slices.Contains([]string{"description", "default", "examples", "deprecated"}, keyword)
	}
	return true
}

// textsIn returns the strings of a value that is a string or a list. The result is not nil.
func textsIn(value any) []string {
	list, isList := value.([]any)
	if !isList {
		list = []any{value}
	}

	out := []string{}
	for _, item := range list {
		if text, ok := item.(string); ok {
			out = append(out, text)
		}
	}
	return out
}
