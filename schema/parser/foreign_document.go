package parser

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
)

// addForeign records a document that cutForeign has found, or a whole file of foreignFiles.
func (f *fileParser) addForeign(d foreignDocument) {
	f.ignoreKind(d.kind, d.Position, func() *yaml.Node { return looseYAML(d.text) })

	switch d.kind {
	case kustomization, fluxKustomization:
		f.addKustomization(d.kind, d.text, d.firstLine)
	case secretKind:
		f.addSecret(d, nil)
	}
}

// addParsedForeign records a foreign document that cutForeign does not find, such as an item of a List.
func (f *fileParser) addParsedForeign(kind string, n *syntax.Node, at syntax.Position) {
	f.ignoreKind(kind, at, func() *yaml.Node { return looseYAML(jsonOf(n)) })

	switch kind {
	case kustomization, fluxKustomization:
		f.addParsedKustomization(kind, n)
	case secretKind:
		f.addSecret(foreignDocument{Position: at}, n)
	}
}

// flagAppendedText finds UTF-16 that Windows PowerShell has appended to a foreign document. The documents in that text
// are not read, and may be policies.
func (f *fileParser) flagAppendedText(d foreignDocument) {
	if before, _, found := bytes.Cut(d.text, []byte{0}); found {
		at := syntax.Position{Line: d.firstLine + bytes.Count(before, newline), Column: 1, Width: 1}
		f.add(diagnose.Unsafe, diagnose.Location{Position: at}, "text with null bytes is not read; save the file as UTF-8")
	}
}

// ignoreKind records a document of a foreign kind. Few kinds need its content, which is costly to read.
func (f *fileParser) ignoreKind(kind string, at syntax.Position, content func() *yaml.Node) {
	reason := foreignReasons[kind]
	if _, group, _ := strings.Cut(kind, "."); group == schema.Group {
		reason = newerKind
	}
	if isOtherPolicy(kind) || slices.Contains(accessRules, kind) {
		reason = otherPolicy
	}

	key := ignoredKey{diagnose.Abbreviate(kind), reason, true}
	f.file.dependsOnMode = true
	f.file.hasPolicy = f.file.hasPolicy || mayBePolicy(key.name)
	f.ignore(key, func() diagnose.Location { return diagnose.Location{Position: at} })

	isForPolicies := reason == policiesAreOff || kind == "Namespace" || kind == "NamespaceList"
	if isForPolicies && f.file.reads.barred.has(policyFeature) {
		f.file.barredPolicies = append(f.file.barredPolicies, foreignObjects(kind, content())...)
	}

	if reason == otherPolicy {
		message := fmt.Sprintf("this document restricts nothing: %s; write one, or add %s to spec.ignoreKinds of the Cluster", reason, kind)
		place := diagnose.Location{Position: at, Object: foreignObject(kind, content())}

		found := f.file.ignored[key]
		found.each = append(found.each, diagnose.New(diagnose.Unsafe, f.file.path, place, message))
	}
}

// foreignObject returns the kind and the name of a foreign document, for messages.
func foreignObject(kind string, document *yaml.Node) string {
	metadata := valueOf(document, "metadata")
	name := schema.Name{Namespace: valueOf(metadata, "namespace").Value, Name: valueOf(metadata, "name").Value}

	return diagnose.Abbreviate(strings.TrimSpace(kind + " " + strings.TrimPrefix(name.String(), "/")))
}

// foreignObjects is foreignObject for a document, or for each item of a list such as NetworkPolicyList.
func foreignObjects(kind string, document *yaml.Node) []string {
	itemKind := strings.Replace(kind, "List", "", 1)
	if itemKind == kind {
		return []string{foreignObject(kind, document)}
	}

	return lists.Map(valueOf(document, "items").Content, func(item *yaml.Node) string { return foreignObject(itemKind, item) })
}

func jsonOf(n *syntax.Node) []byte {
	content, _ := json.Marshal(n.JSON()) // the readers refuse what JSON cannot express
	return content
}
