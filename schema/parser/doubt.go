package parser

import (
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// settleDoubts returns errs without the doubts that cannot change the network, such as
// defaultMode: 0644 in a volume. It removes the placeholders from the documents.
func (f *parsedFile) settleDoubts(documents []*node, errs []syntaxError) []syntaxError {
	s := doubtSettler{file: f, settled: map[*node]bool{}, tolerated: map[*node]bool{}}
	for _, n := range documents {
		s.document(n)
		if s.prune(n) {
			n.damaged = true
		}
	}

	for i, e := range errs {
		if s.tolerated[e.about] {
			errs[i].severity = schema.Warning
		}
	}

	return slices.DeleteFunc(errs, func(e syntaxError) bool { return s.settled[e.about] && !s.tolerated[e.about] })
}

// doubtSettler finds the nodes that Poplin does not read, or that have only one valid meaning.
type doubtSettler struct {
	file      *parsedFile
	settled   map[*node]bool
	tolerated map[*node]bool // of the settled nodes, those that remain a warning
}

func (s *doubtSettler) document(n *node) {
	apiVersion, kind := n.string("apiVersion"), n.string("kind")
	k, supported := kindOf(apiVersion, kind, s.file.reads)

	switch {
	case k == ingressKind:
		s.annotations(n.get("metadata").get("annotations"))
		s.value(n, sharedValidator().lookup("/$defs/"+k.name))
		s.tolerateIngress(n)
	case apiVersion == "" || kind == "":
	case !supported || whyUnused(n, k) != "":
		for _, value := range n.items { // not the names: a second kind may be a supported one
			s.unread(value)
		}
	case k.isList():
		s.unread(n.get("metadata"))
		for _, item := range n.list("items") {
			fillItemKind(item, k)
			s.document(item)
		}
	case groupOf(apiVersion) != ownGroup:
		s.annotations(n.get("metadata").get("annotations"))
		s.value(n, sharedValidator().lookup("/$defs/"+k.name))
	}
}

// value follows the schema of a value to the fields without effect, and to the booleans.
func (s *doubtSettler) value(n *node, schema map[string]any) {
	properties, _ := schema["properties"].(map[string]any)
	elements, _ := schema["items"].(map[string]any)

	switch {
	case schema["x-class"] == "harmless":
		s.unread(n)
	case n.doubtful && schema["type"] == "boolean" && isAmbiguousWord(n.text):
		s.accept(n, kindBool)
		n.text = booleanOf(n.text)
	case n.kind == kindSequence && elements != nil:
		for _, item := range n.items {
			s.value(item, elements)
		}
	case n.kind == kindMapping:
		for i, key := range n.keys {
			p, _ := properties[key.text].(map[string]any)
			if p["x-class"] == "harmless" {
				s.unread(key)
			}
			if p != nil {
				s.value(n.items[i], p)
			}
		}
	}
}

// annotations reads the values of foreign annotations as text. n may be nil.
func (s *doubtSettler) annotations(n *node) {
	if n == nil {
		return
	}

	for i, key := range n.keys {
		if n.items[i].doubtful && !strings.HasPrefix(key.text, annotationPrefix) {
			s.accept(n.items[i], kindString)
		}
	}
}

// accept turns a placeholder into a value.
func (s *doubtSettler) accept(n *node, kind nodeKind) {
	s.settled[n] = true
	n.doubtful = false
	n.kind = kind
}

// tolerateIngress marks an Ingress with doubts as damaged. It marks the spec too, unless all doubts are in the metadata.
func (s *doubtSettler) tolerateIngress(n *node) {
	metadata := n.get("metadata")
	inMetadata := metadata != nil && s.tolerate(metadata)
	elsewhere := s.tolerate(n) || n.damaged

	n.damaged = inMetadata || elsewhere
	if spec := n.get("spec"); spec != nil {
		spec.damaged = elsewhere
	}
}

// tolerate settles the remaining doubts in a value, but keeps their messages as warnings. It reports whether there were any.
func (s *doubtSettler) tolerate(n *node) (found bool) {
	for _, child := range slices.Concat(n.keys, n.items) {
		if child.doubtful && !s.settled[child] {
			s.settled[child] = true
			s.tolerated[child] = true
			found = true
		}
		found = s.tolerate(child) || found
	}

	// A value stays, as text: a rule without its host or path would match more requests.
	for _, value := range n.items {
		if s.tolerated[value] {
			s.accept(value, kindString)
		}
	}

	return found
}

// unread settles a value and everything in it. n may be nil.
func (s *doubtSettler) unread(n *node) {
	if n == nil {
		return
	}

	s.settled[n] = true
	for _, child := range slices.Concat(n.keys, n.items) {
		s.unread(child)
	}
}

// prune removes the fields and elements with placeholders. It reports whether one was not settled.
func (s *doubtSettler) prune(n *node) (damaged bool) {
	kept := 0
	for i, item := range n.items {
		key := item
		if n.kind == kindMapping {
			key = n.keys[i]
		}

		if s.prune(item) || item.doubtful && !s.settled[item] || key.doubtful && !s.settled[key] {
			damaged = true
		}
		if item.doubtful || key.doubtful {
			continue
		}

		n.items[kept] = item
		if n.kind == kindMapping {
			n.keys[kept] = key
		}
		kept++
	}

	n.items = n.items[:kept]
	n.keys = n.keys[:min(kept, len(n.keys))]
	n.fields = nil

	return damaged
}

// booleanOf returns the meaning of a boolean of YAML 1.1, which kubectl reads.
func booleanOf(word string) string {
	if slices.Contains([]string{"y", "yes", "on"}, strings.ToLower(word)) {
		return "true"
	}

	return "false"
}
