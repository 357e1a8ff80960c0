package listing

import (
	"errors"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
)

func judge(t *testing.T, text string, l labels) selection {
	t.Helper()
	selector, err := ParseSelector(text)
	if err != nil {
		t.Fatal(err)
	}
	return newMatcher(selector).judge(l)
}

// TestSelector checks that labels and their digests give the same result.
func TestSelector(t *testing.T) {
	all := map[string]string{"app": "web", "example.org/tier": "front", "empty": "", "in": "in"}
	forms := map[string]labels{
		"clear":   {clear: all, complete: true},
		"digests": {digests: record.DigestLabels(all), complete: true},
		"private": {clear: map[string]string{"app": policy.OtherValue}, digests: record.DigestLabels(all), complete: true},
	}

	for want, selectors := range map[selection][]string{
		matches: {
			"", " ", "app=web", "app==web", " app = web ", "app!=db", "none!=web", "app", "!none", "! none", "empty", "empty=", "app!=",
			"app in (db,web)", "app in( db , web )", "app notin (db)", "none notin (web)", "empty in ()", "empty in (a,)", "in in (in)",
			"app in (db,web),example.org/tier=front, !none",
		},
		fails: {
			"app=db", "app=Web", "app!=web", "none", "!app", "none=", "app=", "empty!=", "app in (db)", "none in (web)",
			"app notin (db,web)", "app=web,none", "app=web,app=db",
		},
	} {
		for _, text := range selectors {
			for name, form := range forms {
				if got := judge(t, text, form); got != want {
					t.Errorf("%q on %s labels: %d, want %d", text, name, got, want)
				}
			}
		}
	}
}

func TestSelectorWithoutDigests(t *testing.T) {
	published := labels{clear: map[string]string{"app": "web", "role": policy.OtherValue}}
	for text, want := range map[string]selection{
		"": matches, "app=web": matches, "role": matches, "app=db": fails, "!role": fails, "tier,app=db": fails,
		"tier": undecided, "!tier": undecided, "tier!=a": undecided, "role=a": undecided, "role!=a": undecided, "app=web,tier=a": undecided,
	} {
		if got := judge(t, text, published); got != want {
			t.Errorf("%q: %d, want %d", text, got, want)
		}
	}
}

func TestInvalidSelector(t *testing.T) {
	for want, selectors := range map[string][]string{
		"a comma needs": {",", "a,", ",a", "a,,b"},
		"unbalanced":    {"a in (b", "a in b)", "a in (b,c=d"},
		"is not KEY=VALUE": {
			"=b", "!", "a b", "a=b c", "a===b", "!a=b", "a in", "a in b", "a in (b c)", "a in (b)c", "a=*", "a>1", "a=\x1b",
		},
	} {
		for _, text := range selectors {
			_, err := ParseSelector(text)
			if !errors.As(err, new(*api.QueryError)) || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: %v, want %q", text, err, want)
			}
		}
	}
}
