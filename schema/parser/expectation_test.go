package parser_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func expectationDocument(name, spec string) string {
	return "---\napiVersion: poplin/v1alpha1\nkind: Expectation\nmetadata: {name: " + name + "}\nspec: " + spec + "\n"
}

// TestExpectation has ends that match nothing, which is not the parser's concern.
func TestExpectation(t *testing.T) {
	config, diagnostics := newParser(t).Parse(filesOf(map[string]string{
		"cluster.yaml": base,
		"e.yaml":       expectationDocument("db", "\n  to: db:5432\n  allow:\n  - app=api\n  - gone\n  deny: [internet]\n  only: true"),
	}))
	if len(diagnostics) > 0 {
		t.Fatal(diagnostics)
	}

	e := config.Expectations[0]
	if e.Namespace != "default" || e.To.Name != "db" || e.Allow[0].Labels["app"] != "api" || e.Deny[0].Group != schema.Internet || !e.Only {
		t.Errorf("got %#v", e)
	}
	if got := fmt.Sprint(e.To.Place, e.Allow[1].Place, e.Deny[0].Place); got != "e.yaml:6 e.yaml:9 e.yaml:10" {
		t.Errorf("the places are %s", got)
	}
}

func TestExpectationLimit(t *testing.T) {
	var text strings.Builder
	for i := range 1000 {
		text.WriteString(expectationDocument(fmt.Sprint("e", i), "{to: db, only: true}"))
	}

	p := newParser(t)
	tree := map[string]string{"cluster.yaml": base, "many.yaml": text.String()}
	if config, diagnostics := p.Parse(filesOf(tree)); config == nil {
		t.Fatal(diagnostics.FirstError())
	}

	tree["more.yaml"] = expectationDocument("more", "{to: db, only: true}")
	if _, diagnostics := p.Parse(filesOf(tree)); !strings.Contains(diagnostics.FirstError(), "the limit is 1000") {
		t.Errorf("got %v", diagnostics)
	}
}

// TestSavedTreeSkipsOnlyInvalidKinds parses trees that an earlier release has accepted, because it ignored the kinds.
func TestSavedTreeSkipsOnlyInvalidKinds(t *testing.T) {
	const project = "--- {apiVersion: poplin/v1alpha1, kind: Project, metadata: {name: shop}, spec: {path: shop%s}}\n"

	for _, skipped := range [][]string{nil, {"Project"}, {"Expectation"}, {"Project", "Expectation"}} {
		node, clients, read := "", "", 2-len(skipped)
		if !slices.Contains(skipped, "Project") {
			node = ", nodeName: a"
		}
		if !slices.Contains(skipped, "Expectation") {
			clients = ", only: true"
		}

		text := fmt.Sprintf(project, node) + expectationDocument("db", "{to: db"+clients+"}")
		config, diagnostics := newParser(t).ParseSaved(filesOf(map[string]string{"cluster.yaml": base, "new.yaml": text}))
		if config == nil {
			t.Fatalf("invalid %v: %s", skipped, diagnostics.FirstError())
		}

		if !slices.Equal(config.SkippedKinds, skipped) || len(config.Projects)+len(config.Expectations) != read {
			t.Errorf("invalid %v: skipped %v, read %v and %v", skipped, config.SkippedKinds, config.Projects, config.Expectations)
		}
		if len(config.UnknownKinds) > 0 || len(config.Unapplied) != len(skipped) {
			t.Errorf("invalid %v: unknown %q, not applied %q", skipped, config.UnknownKinds, config.Unapplied)
		}
	}
}
