package parser

import (
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// standaloneKind is the converter of a kind on which no other kind depends. The checker keeps the list of its
// documents and refuses duplicates, so the kind needs no code outside of its own files.
type standaloneKind interface {
	converter
	// check runs the rules across documents, and fills the kind's part of the Config. It runs after each change of the
	// tree, when the other parts are complete. docs are valid, and sorted by name.
	check(r *reporter, config *schema.Config, docs []*document)
}

// standaloneDraft is what the conversion of a standaloneKind leaves in a document for its check.
type standaloneDraft interface{ isDraft() }

// applyStandalone changes the list of the documents of standalone kinds.
func (c *checker) applyStandalone(docs change[*document]) {
	if docs.any() {
		c.standalone = c.distinct(docs.apply(c.standalone, compareDocuments))
	}
}

// standaloneRules checks each standalone kind, also one whose last document is gone.
func (c *checker) standaloneRules() {
	for _, k := range documentKinds {
		if rules, ok := k.converter.(standaloneKind); ok {
			rules.check(c.reporter, c.config, lists.Filter(c.standalone, func(doc *document) bool { return doc.kind == k }))
		}
	}
}
