package parser

import (
	"bytes"
	"cmp"
	"encoding/json"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/text"
)

// kustomizeChanges are the fields of a kustomization that can change or add documents that Poplin reads.
// The others, such as images and configMapGenerator, concern only containers.
var kustomizeChanges = []string{
	"namespace", "namePrefix", "nameSuffix", "labels", "commonLabels", "commonAnnotations",
	"patches", "patchesStrategicMerge", "patchesJson6902", "replacements", "vars",
	"components", "transformers", "generators", "helmCharts", "helmChartInflationGenerator",
}

const useKustomizeOutput = "give Poplin the output of 'kustomize build', or list this file and any patch files in .poplinignore"

const jsonPatchIsNoDocument = "this is a patch of kustomize, not a document; " +
	"list this file in .poplinignore, or give Poplin the output of 'kustomize build'"

// isJSONPatch reports whether a value is a list of operations, as in RFC 6902.
func isJSONPatch(n *syntax.Node) bool {
	return n.Kind == syntax.Sequence && len(n.Items) > 0 && n.Items[0].Get("op") != nil && n.Items[0].Get("path") != nil
}

// checkKustomization warns if kustomize would change the documents, which Poplin reads as they are.
// A patch may be what restricts a Service. The content starts in firstLine of the file.
func (f *fileParser) checkKustomization(content []byte, firstLine int) {
	fields, ok := kustomizationFields(content)
	if !ok {
		f.addUnapplied(located{Position: syntax.Position{Line: firstLine, Column: 1, Width: 1}},
			"this kustomization cannot be read, and is not applied; "+useKustomizeOutput)
		return
	}

	f.warnOfChanges(fields, func(key *yaml.Node) syntax.Position {
		return syntax.Position{Line: firstLine - 1 + key.Line, Column: key.Column, Width: syntax.ScalarWidth(key)}
	})
}

// checkParsedKustomization checks a kustomization that cutForeign does not find, such as an item of a List.
func (f *fileParser) checkParsedKustomization(n *syntax.Node) {
	content, _ := json.Marshal(n.JSON()) // the readers refuse what JSON cannot express
	fields, _ := kustomizationFields(content)
	f.warnOfChanges(fields, func(key *yaml.Node) syntax.Position { return cmp.Or(n.Key(key.Value), n).Position() })
}

// warnOfChanges adds one warning for the fields that change documents, at the first of them.
func (f *fileParser) warnOfChanges(fields []syntax.YamlField, place func(key *yaml.Node) syntax.Position) {
	var names []string
	var first syntax.Position
	for _, field := range fields {
		name := field.Key.Value
		if slices.Contains(names, name) || !changesDocuments(name, field.Value) && !f.addsOutsideResources(name, field.Value) {
			continue
		}

		if names = append(names, name); len(names) == 1 {
			first = place(field.Key)
		}
	}

	if len(names) > 0 {
		f.addUnapplied(located{Position: first},
			"Poplin does not run kustomize, so these fields are not applied: "+strings.Join(names, ", ")+"; "+useKustomizeOutput)
	}
}

// kustomizationFields returns the fields at the top. Unlike readYAML, it accepts all that is YAML.
func kustomizationFields(content []byte) (fields []syntax.YamlField, ok bool) {
	content = text.Decode(content)
	if len(content) > syntax.MaxFileSize || bytes.Contains(content, []byte("\n%TAG")) {
		return nil, false
	}

	var document yaml.Node
	if yaml.Unmarshal(syntax.AcceptVersion12(bytes.ToValidUTF8(content, []byte("\ufffd"))), &document) != nil {
		return nil, false
	}
	if len(document.Content) == 0 {
		return nil, true
	}

	return fieldsOf(document.Content[0]), true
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

func changesDocuments(name string, value *yaml.Node) bool {
	// kustomize ignores the case of names. A merge key may bring any field.
	isListed := slices.ContainsFunc(kustomizeChanges, func(s string) bool { return strings.EqualFold(s, name) }) || name == "<<"
	isEmpty := len(value.Content) == 0 && (value.Value == "" || value.ShortTag() == "!!null")

	switch {
	case !isListed || isEmpty:
		return false
	case strings.HasPrefix(name, "patches") && value.Kind == yaml.SequenceNode:
		return slices.ContainsFunc(value.Content, mayPatchSupportedKind)
	}

	return true
}

// remoteResource matches the URLs and the short forms of git repositories that kustomize fetches.
var remoteResource = regexp.MustCompile(`://|^[^/]+@[^/]+:|^github\.com[/:]|\?(ref|version)=`)

// addsOutsideResources reports whether a field lists resources that are not in the tree. They may be policies.
func (f *fileParser) addsOutsideResources(name string, value *yaml.Node) bool {
	if !strings.EqualFold(name, "resources") && !strings.EqualFold(name, "bases") {
		return false
	}

	return slices.ContainsFunc(value.Content, func(resource *yaml.Node) bool {
		top, _, _ := strings.Cut(path.Join(path.Dir(f.file.path), resource.Value), "/")
		return top == ".." || path.IsAbs(resource.Value) || remoteResource.MatchString(resource.Value)
	})
}

// mayPatchSupportedKind reports false for a patch whose target or text names only a foreign kind, such as Deployment.
func mayPatchSupportedKind(patch *yaml.Node) bool {
	target := valueOf(patch, "target")
	kind := valueOf(target, "kind").Value
	if len(target.Content) == 0 {
		kind, _ = topField([]byte(patch.Value+valueOf(patch, "patch").Value), "kind:")
	}

	// The kind of a target is a regular expression.
	isWord := kind != "" && !strings.ContainsAny(kind, `.*+?|()[]{}^$\`)
	return !isWord || slices.ContainsFunc(documentKinds, func(k documentKind) bool { return k.name == kind })
}
