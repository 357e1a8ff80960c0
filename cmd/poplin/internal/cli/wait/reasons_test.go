package wait

import (
	"strings"
	"testing"
)

func TestOnlyChangedReasonsArePrinted(t *testing.T) {
	var out strings.Builder
	l := &reasonLog{out: &out}

	for _, step := range []struct{ reason, want string }{
		{"one:\na\nb", "one:\n  a\n  b\n"},
		{"one:\na\nb", ""},
		{"one:\nb", ""},
		{"one:\nb\nc", "  c\n"},
		{"two:\nb", "two:\n  b\n"},
		{"two:\n1\n2\n3\n4\n5\n6\n7\n8", "  1\n  2\n  3\n  4\n  5\n  6\n  and 2 more; see `poplin status projects`\n"},
		{"two:\n7\n8", ""},
	} {
		out.Reset()
		l.set(step.reason)
		if l.printChanges(); out.String() != step.want {
			t.Errorf("for %q: got %q, want %q", step.reason, &out, step.want)
		}
	}
}
