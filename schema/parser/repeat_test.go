package parser_test

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// TestRepeatedDocumentsChange compares a parser that has seen other trees with a new one, for each change of three files.
func TestRepeatedDocumentsChange(t *testing.T) {
	const namespace = "{apiVersion: v1, kind: Namespace, metadata: {name: a, labels: {team: %s}}}"
	texts := []string{"", fmt.Sprintf(namespace, "red"), fmt.Sprintf(namespace, "blue")}
	original, _ := readCase(t, "testdata/repeated.txtar")

	parse := func(p *parser.Parser, tree int) (result []any) {
		files := []schema.File{original[0]}
		for _, name := range []string{"x.yaml", "y.yaml", "z.yaml"} {
			files = append(files, schema.File{Path: name, Content: []byte(texts[tree%3])})
			tree /= 3
		}

		config, diagnostics := p.Parse(files)
		if config != nil {
			result = append(result, fmt.Sprint(len(config.Namespaces)))
			for _, n := range config.Namespaces {
				result = append(result, n.Labels, n.Place)
			}
		}
		return append(result, p.Counts().Summary(diagnostics))
	}

	for before := range 27 {
		for after := range 27 {
			p := parser.New()
			parse(p, before)
			if diff := cmp.Diff(parse(parser.New(), after), parse(p, after)); diff != "" {
				t.Fatalf("from tree %d to %d (-want +got):\n%s", before, after, diff)
			}
		}
	}
}
