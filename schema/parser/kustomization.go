package parser

import (
	"bytes"
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/text"
)

const useKustomizeOutput = "give Poplin the output of 'kustomize build', or list this file and any patch files in .poplinignore"

const jsonPatchIsNoDocument = "this is a patch of kustomize, not a document; " +
	"list this file in .poplinignore, or give Poplin the output of 'kustomize build'"

// isJSONPatch reports whether a value is a list of operations, as in RFC 6902.
func isJSONPatch(n *syntax.Node) bool {
	return n.Kind == syntax.Sequence && len(n.Items) > 0 && n.Items[0].Get("op") != nil && n.Items[0].Get("path") != nil
}

// kustomizationDocument is a kustomization, which Poplin does not run. kustomizationRule says whether that matters.
type kustomizationDocument struct {
	file   *parsedFile
	fields []kustomizationField
	// unreadable is the place of a kustomization that is no YAML, and otherwise zero.
	unreadable syntax.Position
	// isFlux marks a Kustomization of Flux. Its fields are those of its spec.
	isFlux bool
}

type kustomizationField struct {
	name  string // as written; kustomize ignores the case
	value *yaml.Node
	at    syntax.Position
}

// is reports whether the field has one of some names.
func (f kustomizationField) is(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, f.name) })
}

// addKustomization reads a kustomization whose text starts in firstLine of the file.
func (f *fileParser) addKustomization(kind string, content []byte, firstLine int) {
	f.addKustomizationAt(kind, content, syntax.Position{Line: firstLine, Column: 1, Width: 1}, func(key *yaml.Node) syntax.Position {
		return syntax.Position{Line: firstLine - 1 + key.Line, Column: key.Column, Width: syntax.ScalarWidth(key)}
	})
}

// addParsedKustomization reads a kustomization that cutForeign does not find, such as an item of a List.
func (f *fileParser) addParsedKustomization(kind string, n *syntax.Node) {
	place := func(key *yaml.Node) syntax.Position { return cmp.Or(n.Key(key.Value), n).Position() }
	f.addKustomizationAt(kind, jsonOf(n), n.Position(), place)
}

func (f *fileParser) addKustomizationAt(kind string, content []byte, start syntax.Position, place func(key *yaml.Node) syntax.Position) {
	k := &kustomizationDocument{file: f.file, isFlux: kind == fluxKustomization}
	f.file.kustomizations = append(f.file.kustomizations, k)

	root := looseYAML(content)
	switch {
	case k.isFlux:
		root = valueOf(root, "spec")
	case root == nil:
		k.unreadable = start
	}

	for _, field := range fieldsOf(root) {
		value := cmp.Or(field.Value.Alias, field.Value)
		if len(value.Content) > 0 || value.Value != "" && value.ShortTag() != "!!null" {
			k.fields = append(k.fields, kustomizationField{field.Key.Value, value, place(field.Key)})
		}
	}

	f.warnOfAdditions(k)
}

// warnOfAdditions warns of the fields that bring documents from outside of the tree. These may be policies, but nothing says so.
func (f *fileParser) warnOfAdditions(k *kustomizationDocument) {
	var names []string
	var first syntax.Position

	for _, field := range k.fields {
		isOutside := field.is("resources", "bases", "components") && slices.ContainsFunc(field.value.Content, k.isOutside)
		if k.isFlux || !isOutside && !field.is("generators", "helmCharts", "helmChartInflationGenerator") {
			continue
		}

		if names = append(names, field.name); len(names) == 1 {
			first = field.at
		}
	}

	if len(names) > 0 {
		const lacks = "Poplin does not run kustomize, so it lacks the documents that these fields add: "
		f.addUnapplied(diagnose.Location{Position: first}, lacks+strings.Join(names, ", ")+"; "+useKustomizeOutput)
	}
}

// remoteResource matches the URLs and the short forms of git repositories that kustomize fetches.
var remoteResource = regexp.MustCompile(`://|^[^/]+@[^/]+:|^github\.com[/:]|\?(ref|version)=`)

// pathOf returns the path in the tree of a file or directory that the kustomization names.
func (k *kustomizationDocument) pathOf(name string) string {
	return path.Join(path.Dir(k.file.path), name)
}

// isOutside reports whether a resource is not in the tree.
func (k *kustomizationDocument) isOutside(resource *yaml.Node) bool {
	top, _, _ := strings.Cut(k.pathOf(resource.Value), "/")
	return top == ".." || path.IsAbs(resource.Value) || remoteResource.MatchString(resource.Value)
}

// looseYAML returns the first document of a text, or nil if it cannot be read. Unlike syntax.ReadYAML, it accepts all that is YAML.
func looseYAML(content []byte) *yaml.Node {
	content = text.Decode(content)
	if len(content) > syntax.MaxFileSize || bytes.Contains(content, []byte("\n%TAG")) {
		return nil
	}

	var document yaml.Node
	if yaml.Unmarshal(syntax.AcceptVersion12(bytes.ToValidUTF8(content, []byte("\ufffd"))), &document) != nil {
		return nil
	}
	if len(document.Content) == 0 {
		return &yaml.Node{}
	}

	return document.Content[0]
}

// fieldsOf returns the fields of a map, and nothing for other values. n may be nil.
func fieldsOf(n *yaml.Node) []syntax.YamlField {
	if n == nil || n.Kind != yaml.MappingNode {
		return nil
	}

	var out []syntax.YamlField
	for pair := range slices.Chunk(n.Content, 2) {
		out = append(out, syntax.YamlField{Key: pair[0], Value: pair[1]})
	}

	return out
}

// valueOf returns the value of a field, which is empty if the field is missing.
func valueOf(n *yaml.Node, name string) *yaml.Node {
	for _, field := range fieldsOf(n) {
		if field.Key.Value == name {
			return cmp.Or(field.Value.Alias, field.Value)
		}
	}

	return &yaml.Node{}
}
