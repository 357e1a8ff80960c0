package parser

import (
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// settleDoubts returns errs without the doubts that cannot change the network, such as
// defaultMode: 0644 in a volume. It removes the placeholders from the documents.
func (f *parsedFile) settleDoubts(documents []*syntax.Node, errs []syntax.Error) []syntax.Error {
	s := doubtSettler{file: f, settled: map[*syntax.Node]bool{}, tolerated: map[*syntax.Node]bool{}}
	for _, n := range documents {
		s.document(n)
		if n.Prune(s.settled) {
			n.Damaged = true
		}
	}

	for i, e := range errs {
		if s.tolerated[e.About] {
			errs[i].Severity = schema.Warning
		}
	}

	return slices.DeleteFunc(errs, func(e syntax.Error) bool { return s.settled[e.About] && !s.tolerated[e.About] })
}

// doubtSettler finds the nodes that Poplin does not read, or that have only one valid meaning.
type doubtSettler struct {
	file      *parsedFile
	settled   map[*syntax.Node]bool
	tolerated map[*syntax.Node]bool // of the settled nodes, those that remain a warning
}

func (s *doubtSettler) document(n *syntax.Node) {
	apiVersion, kind := n.String("apiVersion"), n.String("kind")
	k, supported := kindOf(apiVersion, kind, s.file.reads)

	switch {
	case k == ingressKind:
		s.annotations(n.Get("metadata").Get("annotations"))
		s.value(n, conform.Shared().Definition(k.name))
		s.tolerateIngress(n)
	case apiVersion == "" || kind == "":
	case !supported || whyUnused(n, k) != "":
		for _, value := range n.Items { // not the names: a second kind may be a supported one
			s.unread(value)
		}
	case k.isList():
		s.unread(n.Get("metadata"))
		for _, item := range n.List("items") {
			fillItemKind(item, k)
			s.document(item)
		}
	case groupOf(apiVersion) != schema.Group:
		s.annotations(n.Get("metadata").Get("annotations"))
		s.value(n, conform.Shared().Definition(k.name))
	default:
		s.firewallMode(n.Get("spec").Get("firewall"))
	}
}

// firewallMode accepts off without quotes. Whoever writes it may be locked out, and would not see an error. n may be nil.
func (s *doubtSettler) firewallMode(n *syntax.Node) {
	if i := n.Field("mode"); i >= 0 && n.Items[i].Doubtful && n.Items[i].Text == string(schema.FirewallOff) {
		s.accept(n.Items[i], syntax.String)
	}
}

// value follows the schema of a value to the fields without effect, and to the booleans.
func (s *doubtSettler) value(n *syntax.Node, schema map[string]any) {
	properties, _ := schema["properties"].(map[string]any)
	elements, _ := schema["items"].(map[string]any)

	switch {
	case schema["x-class"] == "harmless":
		s.unread(n)
	case n.Doubtful && schema["type"] == "boolean" && syntax.IsAmbiguousWord(n.Text):
		s.accept(n, syntax.Bool)
		n.Text = booleanOf(n.Text)
	case n.Kind == syntax.Sequence && elements != nil:
		for _, item := range n.Items {
			s.value(item, elements)
		}
	case n.Kind == syntax.Mapping:
		for i, key := range n.Keys {
			p, _ := properties[key.Text].(map[string]any)
			if p["x-class"] == "harmless" {
				s.unread(key)
			}
			if p != nil {
				s.value(n.Items[i], p)
			}
		}
	}
}

// annotations reads the values of foreign annotations as text. n may be nil.
func (s *doubtSettler) annotations(n *syntax.Node) {
	if n == nil {
		return
	}

	for i, key := range n.Keys {
		if n.Items[i].Doubtful && !strings.HasPrefix(key.Text, schema.AnnotationPrefix) {
			s.accept(n.Items[i], syntax.String)
		}
	}
}

// accept turns a placeholder into a value.
func (s *doubtSettler) accept(n *syntax.Node, kind syntax.Kind) {
	s.settled[n] = true
	n.Doubtful = false
	n.Kind = kind
}

// tolerateIngress marks an Ingress with doubts as damaged. It marks the spec too, unless all doubts are in the metadata.
func (s *doubtSettler) tolerateIngress(n *syntax.Node) {
	metadata := n.Get("metadata")
	inMetadata := metadata != nil && s.tolerate(metadata)
	elsewhere := s.tolerate(n) || n.Damaged

	n.Damaged = inMetadata || elsewhere
	if spec := n.Get("spec"); spec != nil {
		spec.Damaged = elsewhere
	}
}

// tolerate settles the remaining doubts in a value, but keeps their messages as warnings. It reports whether there were any.
func (s *doubtSettler) tolerate(n *syntax.Node) (found bool) {
	for _, child := range slices.Concat(n.Keys, n.Items) {
		if child.Doubtful && !s.settled[child] {
			s.settled[child] = true
			s.tolerated[child] = true
			found = true
		}
		found = s.tolerate(child) || found
	}

	// A value stays, as text: a rule without its host or path would match more requests.
	for _, value := range n.Items {
		if s.tolerated[value] {
			s.accept(value, syntax.String)
		}
	}

	return found
}

// unread settles a value and everything in it. n may be nil.
func (s *doubtSettler) unread(n *syntax.Node) {
	if n == nil {
		return
	}

	s.settled[n] = true
	for _, child := range slices.Concat(n.Keys, n.Items) {
		s.unread(child)
	}
}

// booleanOf returns the meaning of a boolean of YAML 1.1, which kubectl reads.
func booleanOf(word string) string {
	return strconv.FormatBool(slices.Contains([]string{"y", "yes", "on"}, strings.ToLower(word)))
}
