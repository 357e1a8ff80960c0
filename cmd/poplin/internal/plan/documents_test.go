package plan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// TestCompareDocuments compares the consequences of edits with testdata. The edits have the form of TestConsequences.
func TestCompareDocuments(t *testing.T) {
	goldentest.Run(t, "testdata/documents_*.txtar", func(t *testing.T, c goldentest.Case) map[string]string {
		documents, _ := c.Section("all.yaml")
		edits, _ := c.Section("edits")

		var out strings.Builder
		for line := range strings.Lines(edits) {
			name, edited := goldentest.Edit(t, documents, line)
			fmt.Fprintf(&out, "%s\n", name)

			for _, c := range CompareDocuments(subjects.Plans, goldentest.Config(t, documents), goldentest.Config(t, edited)) {
				fmt.Fprintf(&out, "  %s: %s %v\n", c.Severity, c.What, c.Names)
				if strings.Contains(c.What, "240.") || strings.Contains(c.What, "[100::") {
					t.Errorf("%s: a placeholder is shown: %s", name, c.What)
				}
			}
		}
		return map[string]string{"consequences": out.String()}
	})
}
