package plan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// TestAccess compares the consequences of NetworkPolicy with testdata. A line of the section changes is
// "NAME: BEFORE => AFTER". Each side is a mode and the sections to add. OLD>NEW replaces a text.
func TestAccess(t *testing.T) {
	goldentest.Run(t, "testdata/access.txtar", func(t *testing.T, c goldentest.Case) map[string]string {
		documentsOf := func(side string) string {
			words := strings.Fields(side)
			documents, _ := c.Section("all.yaml")
			documents = strings.Replace(documents, "networkPolicy: enforce", fmt.Sprintf("networkPolicy: %q", words[0]), 1)

			for _, word := range words[1:] {
				section, isSection := c.Section(word)
				was, will, _ := strings.Cut(word, ">")
				switch {
				case isSection:
					documents += "---\n" + section
				case strings.Contains(documents, was):
					documents = strings.Replace(documents, was, will, 1)
				default:
					t.Fatalf("%q is neither a section nor in the documents", was)
				}
			}
			return documents
		}

		var out strings.Builder
		changes, _ := c.Section("changes")
		for line := range strings.Lines(changes) {
			name, sides, _ := strings.Cut(line, ": ")
			was, will, _ := strings.Cut(sides, " => ")
			in := liveCluster(t, documentsOf(was))
			next := in
			next.Revision = &revision.Revision{Config: goldentest.Config(t, documentsOf(will)), Digest: "next"}

			fmt.Fprintln(&out, name)
			before := computeNext(in)
			next.PodAddresses = before.PodAddresses
			after := computeNext(round.Forecast(in.Revision.Config, next))
			for _, c := range Consequences(subjects.Plans, in.Revision.Config, next.Revision.Config, before, after) {
				if c.Setting == "" {
					fmt.Fprintf(&out, "  %s\n", c.What)
				}
			}
		}
		return map[string]string{"consequences": out.String()}
	})
}
