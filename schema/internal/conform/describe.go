package conform

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema/internal/formats"
)

// Describe lists the fields of a kind for people.
func (v *Validator) Describe(kind, apiVersion string) string {
	schema := v.Definition(kind)
	d := describer{types: map[string]string{}}
	fmt.Fprintf(&d.text, "%s (%s)\n", kind, apiVersion)
	d.paragraph("  ", schema["description"])
	if examples, ok := schema["examples"].([]any); ok {
		example, _ := yaml.Dump(examples[0], yaml.WithIndent(2))
		fmt.Fprintf(&d.text, "\nExample\n  %s\n", strings.ReplaceAll(strings.TrimSpace(string(example)), "\n", "\n  "))
	}
	d.fields("", schema)
	for _, section := range []struct{ title, text string }{
		{"Fields", strings.Join(d.supported, "")},
		{"Types", d.typesText()},
		{"Not supported (a value in brackets is accepted)", strings.Join(d.refused, "")},
		{"Accepted and ignored", wrap("  ", strings.Join(d.harmless, ", "))},
	} {
		if section.text != "" {
			fmt.Fprintf(&d.text, "\n%s\n%s", section.title, section.text)
		}
	}
	return d.text.String()
}

// describer collects the fields of a kind by their class.
type describer struct {
	text               strings.Builder
	supported, refused []string          // lines
	harmless           []string          // paths
	types              map[string]string // descriptions of the formats in use
}

func (d *describer) typesText() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(d.types)) {
		b.WriteString("  " + name + "\n" + wrap("      ", d.types[name]))
	}
	return b.String()
}

func (d *describer) paragraph(indent string, text any) {
	if text, ok := text.(string); ok {
		d.text.WriteString(wrap(indent, text))
	}
}

// fields adds the properties of an object, required ones first, then by name.
func (d *describer) fields(path string, schema map[string]any) {
	properties, _ := schema["properties"].(map[string]any)
	required, _ := schema["required"].([]any)
	names := slices.Sorted(maps.Keys(properties))
	slices.SortStableFunc(names, func(a, b string) int { return rank(required, a) - rank(required, b) })
	for _, name := range names {
		property, _ := properties[name].(map[string]any)
		d.field(strings.TrimPrefix(path+"."+name, "."), property, slices.Contains(required, any(name)))
	}
}

func rank(required []any, name string) int {
	if i := slices.Index(required, any(name)); i >= 0 {
		return i
	}
	return len(required)
}

func (d *describer) field(path string, schema map[string]any, required bool) {
	description, _ := schema["description"].(string)
	reason, _ := schema["x-reason"].(string)
	switch schema["x-class"] {
	case "harmless":
		d.harmless = append(d.harmless, path)
		return
	case "refused":
		if fallback, ok := schema["default"]; ok {
			path += fmt.Sprintf(" [%v]", jsonText(fallback))
		}
		d.refused = append(d.refused, "  "+path+"\n"+wrap("      ", strings.TrimSpace(description+" "+sentence(reason))))
		return
	}
	line := "  " + path + "  " + d.typeText(schema)
	if required {
		line += ", required"
	}
	if fallback := jsonText(schema["default"]); !slices.Contains([]string{"null", `""`, "[]"}, fallback) {
		line += ", default " + fallback
	}
	d.supported = append(d.supported, line+"\n"+wrap("      ", description))
	d.fields(path, schema)
	if items, ok := schema["items"].(map[string]any); ok {
		d.fields(path+"[]", items)
	}
}

// typeText returns the type of a field: its format, if it has one.
func (d *describer) typeText(schema map[string]any) string {
	if c, ok := schema["const"]; ok {
		return jsonText(c)
	}
	if enum, ok := schema["enum"].([]any); ok {
		words := make([]string, len(enum))
		for i, e := range enum {
			words[i] = fmt.Sprint(e)
		}
		return strings.Join(words, " | ")
	}
	if items, ok := schema["items"].(map[string]any); ok {
		return "list of " + d.typeText(items)
	}
	if format, ok := schema["format"].(string); ok {
		name := strings.TrimPrefix(format, "optional-")
		d.types[name] = formats.All()[format].What
		return name
	}
	switch t := schema["type"].(type) {
	case string:
		return t
	case []any:
		return typeWords(t)
	}
	return "map"
}

func jsonText(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

// sentence capitalizes a text and adds a full stop.
func sentence(reason string) string {
	if reason == "" {
		return ""
	}
	return strings.ToUpper(reason[:1]) + reason[1:] + "."
}

// wrap breaks a text into lines of at most 80 characters.
func wrap(indent, text string) string {
	var b strings.Builder
	length := 0
	for word := range strings.FieldsSeq(text) {
		switch {
		case length == 0:
			b.WriteString(indent)
			length = len(indent)
		case length+1+len(word) > 80:
			b.WriteString("\n" + indent)
			length = len(indent)
		default:
			b.WriteByte(' ')
			length++
		}
		b.WriteString(word)
		length += len(word)
	}
	if length > 0 {
		b.WriteByte('\n')
	}
	return b.String()
}
