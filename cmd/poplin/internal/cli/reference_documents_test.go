package cli

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func tableCell(text string) string {
	return strings.NewReplacer("|", "\\|", "<", "&lt;", "\n", " ").Replace(text)
}

// fieldSchema is the part of the JSON Schema that the reference shows.
type fieldSchema struct {
	Ref         string                 `json:"$ref"`
	Description string                 `json:"description"`
	Type        any                    `json:"type"`
	Const       any                    `json:"const"`
	Enum        []any                  `json:"enum"`
	Default     any                    `json:"default"`
	Required    []string               `json:"required"`
	Properties  map[string]fieldSchema `json:"properties"`
	Items       *fieldSchema           `json:"items"`
	Class       string                 `json:"x-class"`
	Reason      string                 `json:"x-reason"`
	OneOf       []fieldSchema          `json:"oneOf"`
	Defs        map[string]fieldSchema `json:"$defs"`
}

// secretSection is written by hand, because the schema has no Secret.
const secretSection = `
## Secret

'apiVersion: v1'. A Secret is read only if an Ingress names it for [a password](../guides/logins.md#ask-for-a-password). Its key 'auth',
in 'stringData' or in base64 in 'data', has the lines of 'htpasswd -B'. Other Secrets are ignored.
`

const documentsPreface = `
# Documents

[Concepts](../concepts/overview.md) has examples of documents. In the name of a field, a dot means nesting, and '[]' an item of a list:
'spec.ports[].port' is written 'spec: {ports: [{port: 80}]}'. The tables omit defaults that are empty, 0 or false.

Every document has 'apiVersion', 'kind' and, except for lists, 'metadata' with a 'name' and optional 'labels' and 'annotations'.
A Cluster, Subnet, Node or Namespace has no namespace, and ignores 'metadata.namespace'. For the other kinds, that field is
'default' if it is missing. A name is unique among the documents of its kind in the namespace. Only a Namespace or a NetworkPolicy
may be repeated, with the same labels and spec.

`

// sharedTypes are the definitions of the schema that have a section of their own, with its title.
var sharedTypes = map[string]string{
	"endpointAddress": "Endpoint address",
	"firewall":        "Firewall",
	"ingressBackend":  "Ingress backend",
	"labelSelector":   "Label selector",
	"policyPeer":      "Policy peer",
	"policyPort":      "Policy port",
	"probe":           "Probe",
	"sliceProbe":      "Slice probe",
}

// variants maps a shared type to a similar one. The section of a variant omits the rows that are the same in both.
var variants = map[string]string{"sliceProbe": "probe"}

// The preface covers a field of standardFields, unless its description says more than standardDescription.
var (
	standardFields      = regexp.MustCompile(`^(spec|metadata(\.(name|namespace|labels|annotations))?)$`)
	standardDescription = regexp.MustCompile(`^(Name[a-z, ]*|Namespace of the document|Labels|The \w+|[^.]*[Aa]nnotations [^.]*)\.$`)
)

// metadataCaption matches the sentence with which most descriptions of metadata begin.
var metadataCaption = regexp.MustCompile(`^Name and (namespace|annotations)\. `)

// maxCaption is the number of words up to which the description of an object, or of a list of objects, only repeats its name.
// The rows of its fields are enough then.
const maxCaption = 6

// documentReference describes the fields of all kinds.
func documentReference(t *testing.T) string {
	t.Helper()
	var root fieldSchema
	must(t, json.Unmarshal(schema.Schema(), &root))

	var kinds []*fieldReference
	var lists []string
	for _, kind := range root.OneOf {
		if name := defName(kind); strings.HasSuffix(name, "List") {
			lists = append(lists, name)
		} else {
			kinds = append(kinds, newFieldReference(root.Defs, name, name))
		}
	}

	// Most kinds have the whole metadata of Kubernetes. The others are named in the text.
	var strict []string
	var lenient []*fieldReference
	for _, k := range kinds {
		if slices.Contains(k.harmless, "metadata.ownerReferences") {
			lenient = append(lenient, k)
		} else {
			strict = append(strict, k.title)
		}
	}

	var b strings.Builder
	b.WriteString(generated + strings.ReplaceAll(documentsPreface, "'", "`"))
	b.WriteString("All kinds but lists accept these fields without effect:\n\n" + groupByParent(takeCommonHarmless(kinds)))
	fmt.Fprintf(&b, "\nAll kinds but %s also accept:\n\n%s", enumerate(strict), groupByParent(takeCommonHarmless(lenient)))
	fmt.Fprintf(&b, "\n%s accept `status` without effect.\n", enumerate(takeHarmless(kinds, "status")))

	for _, k := range kinds {
		k.write(&b)
	}

	b.WriteString(strings.ReplaceAll(secretSection, "'", "`"))
	writeLists(&b, root.Defs, lists)
	for _, name := range slices.Sorted(maps.Keys(sharedTypes)) {
		r := newFieldReference(root.Defs, name, sharedTypes[name])
		if base := variants[name]; base != "" {
			r.omitRowsOf(newFieldReference(root.Defs, base, sharedTypes[base]))
		}
		r.write(&b)
	}
	return b.String()
}

// takeCommonHarmless removes the fields without effect that all of kinds have, and returns them.
func takeCommonHarmless(kinds []*fieldReference) []string {
	common := slices.DeleteFunc(slices.Clone(kinds[0].harmless), func(field string) bool {
		return slices.ContainsFunc(kinds, func(k *fieldReference) bool { return !slices.Contains(k.harmless, field) })
	})

	for _, k := range kinds {
		k.harmless = slices.DeleteFunc(k.harmless, func(field string) bool { return slices.Contains(common, field) })
	}
	return common
}

// takeHarmless removes a field without effect from all kinds, and returns the titles of those that had it.
func takeHarmless(kinds []*fieldReference, field string) (titles []string) {
	for _, k := range kinds {
		if i := slices.Index(k.harmless, field); i >= 0 {
			k.harmless = slices.Delete(k.harmless, i, i+1)
			titles = append(titles, k.title)
		}
	}
	return titles
}

// enumerate joins two or more names, as in "a, b and c".
func enumerate(names []string) string {
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// writeLists describes List and the typed lists, which all have the same fields.
func writeLists(b *strings.Builder, defs map[string]fieldSchema, lists []string) {
	var typed []string
	byRemark := map[string][]string{}
	for _, name := range lists {
		if name != "List" {
			typed = append(typed, name)
		}
		if _, remark, found := strings.Cut(defs[name].Description, ". "); found {
			byRemark[remark] = append(byRemark[remark], name)
		}
	}

	b.WriteString("\n## List\n\n" + wrapLine("A List (`apiVersion: v1`) has several documents in `items`. So do "+
		strings.Join(typed, ", ")+", with the `apiVersion` of their items. These items need no `apiVersion` and `kind`.", ""))
	for _, remark := range slices.Sorted(maps.Keys(byRemark)) {
		b.WriteString("\n" + wrapLine(strings.Join(byRemark[remark], " or ")+": "+remark, ""))
	}
}

// groupByParent lists fields, with one item for those of each parent.
func groupByParent(fields []string) string {
	groups := map[string][]string{}
	for _, field := range fields {
		parent := ""
		if at := strings.LastIndex(field, "."); at >= 0 {
			parent, field = "in `"+field[:at]+"`: ", field[at+1:]
		}
		groups[parent] = append(groups[parent], "`"+field+"`")
	}

	var b strings.Builder
	for _, parent := range slices.Sorted(maps.Keys(groups)) {
		b.WriteString(wrapLine("- "+parent+strings.Join(groups[parent], ", "), "  "))
	}
	return b.String()
}

func defName(s fieldSchema) string { return strings.TrimPrefix(s.Ref, "#/$defs/") }

// fieldReference collects the fields of a kind or a shared type by their class.
type fieldReference struct {
	defs                         map[string]fieldSchema
	title, summary               string
	supported, refused, harmless []string
}

func newFieldReference(defs map[string]fieldSchema, name, title string) *fieldReference {
	r := &fieldReference{defs: defs, title: title}
	if version := defs[name].Properties["apiVersion"].Const; version != nil {
		r.summary = fmt.Sprintf("`apiVersion: %v`. %s", version, defs[name].Description)
	}

	r.addFields("", defs[name])
	return r
}

// omitRowsOf replaces the rows that base has too with a link to base.
func (r *fieldReference) omitRowsOf(base *fieldReference) {
	r.supported = slices.DeleteFunc(r.supported, func(row string) bool { return slices.Contains(base.supported, row) })
	r.summary = fmt.Sprintf("It has the fields of a [%s](#%s), with these differences:", strings.ToLower(base.title), anchorOf(base.title))
}

func (r *fieldReference) write(b *strings.Builder) {
	fmt.Fprintf(b, "\n## %s\n", r.title)
	if r.summary != "" {
		b.WriteString("\n" + wrapLine(r.summary, ""))
	}

	fmt.Fprintf(b, "\n| field | type | meaning |\n|---|---|---|\n%s", strings.Join(r.supported, ""))
	if len(r.refused) > 0 {
		fmt.Fprintf(b, "\nNot supported:\n\n%s", strings.Join(r.refused, ""))
	}
	if len(r.harmless) > 0 {
		fmt.Fprintf(b, "\nAccepted without effect:\n\n%s", groupByParent(r.harmless))
	}
}

// resolve returns a schema with the fields of the one to which it refers. The fields of a shared type are left out.
func (r *fieldReference) resolve(s fieldSchema) fieldSchema {
	if s.Ref == "" {
		return s
	}

	out := r.defs[defName(s)]
	if title, shared := sharedTypes[defName(s)]; shared {
		out.Type = fmt.Sprintf("[%s](#%s)", strings.ToLower(title), anchorOf(title))
		out.Properties = nil
	}
	if s.Description != "" {
		out.Description = s.Description
	}
	out.Class = s.Class
	return out
}

func (r *fieldReference) addFields(path string, parent fieldSchema) {
	for _, name := range slices.Sorted(maps.Keys(parent.Properties)) {
		s := r.resolve(parent.Properties[name])
		field := strings.TrimPrefix(path+"."+name, ".")
		switch {
		case s.Class == "harmless" && field == "metadata.namespace": // the preface covers it
			continue
		case s.Class == "harmless":
			r.harmless = append(r.harmless, field)
			continue
		case s.Class == "refused":
			r.refused = append(r.refused, fmt.Sprintf("- `%s`: %s\n", field, s.Reason))
			continue
		case field == "apiVersion" || field == "kind":
		case standardFields.MatchString(field) && standardDescription.MatchString(s.Description):
		case r.hasFields(s) && len(strings.Fields(s.Description)) <= maxCaption:
		default:
			r.addRow(field, s, slices.Contains(parent.Required, name))
		}

		r.addFields(field, s)
		if s.Items != nil && !isPair(*s.Items) {
			r.addFields(field+"[]", r.resolve(*s.Items))
		}
	}
}

// hasFields reports whether s, or each of its items, has fields that get rows of their own.
func (r *fieldReference) hasFields(s fieldSchema) bool {
	return s.Properties != nil || s.Items != nil && !isPair(*s.Items) && r.resolve(*s.Items).Properties != nil
}

// isPair reports whether s has only the fields name and value. They get no rows, because the type of their list names them.
func isPair(s fieldSchema) bool {
	return slices.Equal(slices.Sorted(maps.Keys(s.Properties)), []string{"name", "value"})
}

func (r *fieldReference) addRow(field string, s fieldSchema, required bool) {
	meaning := s.Description
	switch {
	case field == "metadata": // the preface says that it is required, and what it has
		meaning = metadataCaption.ReplaceAllString(meaning, "")
	case required:
		meaning = "Required. " + meaning
	case s.Default != nil && !isZero(jsonValue(s.Default)) && !strings.Contains(meaning, "Default: "+fmt.Sprint(s.Default)):
		meaning += " Default: `" + jsonValue(s.Default) + "`."
	}
	r.supported = append(r.supported, fmt.Sprintf("| `%s` | %s | %s |\n", field, tableCell(r.typeName(s)), tableCell(meaning)))
}

func (r *fieldReference) typeName(s fieldSchema) string {
	var values []string
	for _, v := range s.Enum {
		values = append(values, fmt.Sprintf("`%v`", v))
	}
	switch {
	case s.Const != nil:
		return fmt.Sprintf("`%v`", s.Const)
	case isPair(s):
		return "`{name, value}`"
	case len(values) > 0:
		return strings.Join(values, ", ")
	case s.Items != nil:
		return "list of " + r.typeName(r.resolve(*s.Items))
	}
	if list, ok := s.Type.([]any); ok {
		return fmt.Sprintf("%v or %v", list[0], list[1])
	}
	return fmt.Sprint(s.Type)
}

func jsonValue(v any) string {
	text, _ := json.Marshal(v) // v comes from JSON
	return string(text)
}
