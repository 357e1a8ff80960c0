package diagnose

import (
	"cmp"
	"slices"
	"unicode/utf8"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// Limits of what is shown to people.
const (
	maxListed = 100 // errors, and as many warnings
	maxSource = 160 // characters of a source line
	maxText   = 600 // bytes of a message, a name or a path
)

// Limit sorts diagnostics by place and removes duplicates. Those beyond
// maxListed are only counted, in the last one of their severity.
func Limit(d schema.Diagnostics) schema.Diagnostics {
	slices.SortStableFunc(d, Compare)
	d = slices.Compact(d)
	n, last := map[schema.Severity]int{}, map[schema.Severity]int{}
	var out schema.Diagnostics
	for i := range d {
		s := d[i].Severity
		if n[s]++; n[s] > maxListed {
			out[last[s]].More += 1 + d[i].More
			continue
		}
		last[s] = len(out)
		out = append(out, d[i])
	}
	return out
}

// Compare orders diagnostics by place.
func Compare(a, b schema.Diagnostic) int {
	return cmp.Or(
		cmp.Compare(a.File, b.File),
		cmp.Compare(a.Line, b.Line),
		cmp.Compare(a.Column, b.Column),
		cmp.Compare(a.Severity, b.Severity),
		cmp.Compare(a.Message, b.Message),
	)
}

// Excerpt returns a line, or the part of a long line around the column. skipped
// is the number of characters before that part.
func Excerpt(line []byte, column int) (text string, skipped int) {
	if utf8.RuneCount(line) > maxSource {
		for ; skipped < column-maxSource/2; skipped++ {
			_, size := utf8.DecodeRune(line)
			line = line[size:]
		}
	}
	runes := []rune(string(line[:min(len(line), maxSource*utf8.UTFMax)]))
	text = string(runes[:min(len(runes), maxSource)])
	if len(runes) > maxSource {
		text += "…"
	}
	if skipped > 0 {
		return "…" + text, skipped - 1
	}
	return text, 0
}

// Abbreviate makes text of a document safe to print and to log: it replaces
// control characters, and the middle of a long text.
func Abbreviate(s string) string {
	return schema.Printable(text.ClipMiddle(s, maxText))
}
