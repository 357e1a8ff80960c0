package goldentest

import (
	"strings"
	"testing"
)

// Edit applies a line "NAME: OLD => NEW && OLD => NEW" to documents, and returns the name and the result. Each edit
// replaces the first OLD. In NEW, \n stands for the end of a line.
func Edit(t testing.TB, documents, line string) (name, edited string) {
	t.Helper()

	name, edits, _ := strings.Cut(strings.TrimSpace(line), ": ")
	for edit := range strings.SplitSeq(edits, " && ") {
		was, will, found := strings.Cut(edit, " =>")
		if !found || !strings.Contains(documents, was) {
			t.Fatalf("%s: %q is not in the documents", name, was)
		}
		documents = strings.Replace(documents, was, strings.ReplaceAll(strings.TrimSpace(will), `\n`, "\n"), 1)
	}
	return name, documents
}
