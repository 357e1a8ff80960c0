package parser

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// addForeign records a document that cutForeign has found, or a whole file of foreignFiles.
func (f *fileParser) addForeign(d foreignDocument) {
	f.ignoreKind(d.kind, d.Position, func() schema.Name {
		metadata := valueOf(looseYAML(d.text), "metadata")
		return schema.Name{Namespace: valueOf(metadata, "namespace").Value, Name: valueOf(metadata, "name").Value}
	})

	switch d.kind {
	case kustomization, fluxKustomization:
		f.addKustomization(d.kind, d.text, d.firstLine)
	case secretKind:
		f.addSecret(d, nil)
	}
}

// addParsedForeign records a foreign document that cutForeign does not find, such as an item of a List.
func (f *fileParser) addParsedForeign(kind string, n *syntax.Node, at syntax.Position) {
	f.ignoreKind(kind, at, func() schema.Name {
		metadata := n.Get("metadata")
		return schema.Name{Namespace: metadata.String("namespace"), Name: metadata.String("name")}
	})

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
		f.add(unsafeSeverity, located{Position: at}, "text with null bytes is not read; save the file as UTF-8")
	}
}

// ignoreKind records a document of a foreign kind. Few kinds need the name of the document, which is costly to read.
func (f *fileParser) ignoreKind(kind string, at syntax.Position, name func() schema.Name) {
	reason := foreignReasons[kind]
	if _, group, _ := strings.Cut(kind, "."); group == ownGroup {
		reason = newerKind
	}
	if isOtherPolicy(kind) || slices.Contains(accessRules, kind) {
		reason = otherPolicy
	}

	key := ignoredKey{abbreviate(kind), reason, true}
	f.file.dependsOnMode = true
	f.file.hasPolicy = f.file.hasPolicy || mayBePolicy(key.name)
	f.ignore(key, func() located { return located{Position: at} })

	object := func() string {
		return abbreviate(strings.TrimSpace(kind + " " + strings.TrimPrefix(name().String(), "/")))
	}
	if reason == policiesAreOff && f.file.reads.barred.has(policyFeature) {
		f.file.barredPolicies = append(f.file.barredPolicies, object())
	}

	if reason == otherPolicy {
		message := fmt.Sprintf("this document restricts nothing: %s; write one, or add %s to spec.ignoreKinds of the Cluster", reason, kind)

		found := f.file.ignored[key]
		found.each = append(found.each, f.file.diagnostic(unsafeSeverity, located{Position: at, object: object()}, message))
	}
}
