package waiting

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyChangedReasonsArePrinted(t *testing.T) {
	var out strings.Builder
	l := &Log{out: &out}
	l.ReferTo("poplin status projects")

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
		l.Set(step.reason)
		if l.printChanges(); out.String() != step.want {
			t.Errorf("for %q: got %q, want %q", step.reason, &out, step.want)
		}
	}
}

// The clock of this test is simulated.
func TestOnlyALongWaitIsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		waitFor := func(d time.Duration, reasons ...string) string {
			out.Reset()
			l := Start(&out, "first")
			for _, reason := range reasons {
				<-time.After(d)
				l.Set(reason)
			}

			l.Stop()
			<-time.After(time.Minute)
			return out.String()
		}

		if got := waitFor(Patience-time.Millisecond, "late"); got != "" {
			t.Errorf("a short wait prints %q", got)
		}
		if got, want := waitFor(Patience+time.Millisecond, "second", "second", "late"), "first\nsecond\n"; got != want {
			t.Errorf("a long wait prints %q, want %q", got, want)
		}
	})
}
