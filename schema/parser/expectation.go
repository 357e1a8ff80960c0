package parser

import (
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
)

// maxExpectations limits the work of a node, which proves all Expectations before it accepts a revision.
const maxExpectations = 1000

var expectationKind = documentKind{
	apiVersion: "poplin/v1alpha1", name: "Expectation", namespaced: true, converter: expectationConverter{}, wasForeign: true,
}

type expectationConverter struct{}

// expectationDraft is an Expectation that is complete.
type expectationDraft struct{ expectation *schema.Expectation }

func (expectationDraft) isDraft() {}

func (expectationConverter) convert(c *conversion, doc *document) {
	doc.standalone = expectationDraft{c.expectation(c.root.Get("spec"))}
}

// expectation converts an Expectation. It checks only the syntax. An end that matches nothing must not make the tree
// invalid, because the commit that revokes a Node would then be rejected.
func (c *conversion) expectation(spec *syntax.Node) *schema.Expectation {
	to, err := schema.ParseDestination(spec.String("to"))
	if err != nil {
		c.Refuse("/spec/to", "%v", err)
	}
	to.Place = c.place(spec.Get("to"))

	e := &schema.Expectation{
		Meta:  c.meta,
		To:    to,
		Allow: c.expectedClients("/spec/allow", spec.Texts("allow")),
		Deny:  c.expectedClients("/spec/deny", spec.Texts("deny")),
		Only:  spec.Bool("only", false),
	}
	if len(e.Allow) == 0 && len(e.Deny) == 0 && !e.Only {
		c.Refuse("/spec", "an Expectation requires allow, deny or only: true")
	}

	return e
}

// expectedClients converts the entries of allow or deny.
func (c *conversion) expectedClients(at syntax.Pointer, texts []string) []schema.Clients {
	var list []schema.Clients
	for i, text := range texts {
		clients, err := schema.ParseClients(text)
		if err != nil {
			c.Refuse(at.Item(i), "%v", err)
		}

		clients.Place = c.place(c.root.At(at.Item(i)))
		list = append(list, clients)
	}

	return list
}

// check puts the Expectations into the Config.
func (expectationConverter) check(r *reporter, config *schema.Config, docs []*document) {
	if len(docs) > maxExpectations {
		r.refuse(docs[maxExpectations], "/kind", "the tree has %d Expectations; the limit is %d, so combine those of one server",
			len(docs), maxExpectations)
	}

	expectations := lists.Map(docs, func(doc *document) *schema.Expectation { return doc.standalone.(expectationDraft).expectation })
	switch {
	case len(expectations) == 0:
		config.Expectations = nil
	case !slices.Equal(config.Expectations, expectations):
		config.Expectations = expectations
	}
}
