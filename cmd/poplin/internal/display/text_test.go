//gate:norace The package has no goroutines.

package display

import (
	"strings"
	"testing"
)

// countingWriter counts the calls of Write.
type countingWriter struct {
	text   strings.Builder
	writes int
}

func (w *countingWriter) Write(p []byte) (int, error) {
	w.writes++
	return w.text.Write(p)
}

func TestTableNeedsFewWrites(t *testing.T) {
	const lines = 1000

	var out countingWriter
	table := NewTable(&out)
	for range lines / 2 {
		Printf(table, "a\tlong cell\tc\n")
		Printf(table, "long cell\tb\tc\n")
	}
	if err := table.Flush(); err != nil {
		t.Fatal(err)
	}

	if want := strings.Repeat("a          long cell  c\nlong cell  b          c\n", lines/2); out.text.String() != want {
		t.Errorf("the table begins with %.100q", &out.text)
	}
	if out.writes > lines/100 {
		t.Errorf("%d writes for %d lines", out.writes, lines)
	}
}
