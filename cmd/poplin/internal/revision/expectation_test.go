package revision

import (
	"fmt"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// TestChangeOfExpectation checks that an Expectation counts as a document, and not as a part of the network.
func TestChangeOfExpectation(t *testing.T) {
	parse := func(expectation string) *schema.Config {
		const cluster = "{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test},\n" +
			" spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], rollout: {}}}\n"

		config, diagnostics := parser.New().Parse([]schema.File{{Path: "all.yaml", Content: []byte(cluster + expectation)}})
		if config == nil {
			t.Fatal(diagnostics.FirstError())
		}
		return config
	}
	const document = "--- {apiVersion: poplin/v1alpha1, kind: Expectation, metadata: {name: db}, spec: {to: db, deny: [%s]}}\n"
	before := parse(fmt.Sprintf(document, "internet"))

	for text, want := range map[string]string{
		"\n\n" + fmt.Sprintf(document, " internet"): "[]",
		fmt.Sprintf(document, "pods"):               "[{Expectation [] [] [default/db]}]",
		"":                                          "[{Expectation [] [default/db] []}]",
	} {
		after := parse(text)
		if got := fmt.Sprint(changes.Between(before, after)); got != want {
			t.Errorf("%q: the changes are %s, want %s", text, got, want)
		}
		if !rollout.Enabled(before, after) || rollout.Needed(before, after, "alpha") {
			t.Errorf("%q: want no probation, although the Cluster enables it", text)
		}
	}
}
