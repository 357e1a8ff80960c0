package parser

import (
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/ingress"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

var (
	ingressKind     = documentKind{apiVersion: ingress.APIVersion, name: ingress.Kind, namespaced: true}
	ingressListKind = documentKind{apiVersion: ingress.APIVersion, name: ingress.Kind + "List"}
)

// mistakenIngress recognizes an Ingress with an old apiVersion or a typo. If it were ignored, a wider route would get its requests.
func mistakenIngress(apiVersion, name string) (documentKind, bool) {
	switch {
	case !mayMeanNetworking(groupOf(apiVersion)) || groupOf(apiVersion) == schema.Group:
	case name == ingressListKind.name:
		return ingressListKind, true
	case name == ingressKind.name || suggest.EditDistance(strings.ToLower(diagnose.Abbreviate(name)), "ingress") <= 1:
		return ingressKind, true
	}

	return documentKind{}, false
}

// parseIngress reads an Ingress or an IngressList. violations are those of the JSON Schema. Each mistake is only a warning,
// because one site must not hold back the changes of all others.
func (f *fileParser) parseIngress(doc *document, n *syntax.Node, violations []conform.Finding) {
	if doc.kind.isList() {
		f.addFindings(doc, n, diagnose.Findings{Warnings: violations})
		for i, item := range n.List("items") {
			if item.Kind == syntax.Mapping && n.Get("items").Kind == syntax.Sequence {
				fillItemKind(item, doc.kind)
				f.parse(item, doc.index, doc.at.Field("items").Item(i))
			}
		}
		return
	}

	if !f.countRoutes(n) {
		return
	}

	doc.ingress = ingress.Read(n, doc.meta, violations)
	doc.meta.Name = doc.ingress.Name()
}
