//gate:norace The package has no goroutines.

package router

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

// In a route, "!" means a login, "-" a deny list, "~" a pattern and "=" an exact path. The first route must win, in either order.
func TestPrecedence(t *testing.T) {
	for _, c := range [][]string{
		{"/foo/bar/1", "~/foo/bar/.+", "/foo/bar", "~/foo/.*"},
		{"/foo/bar", "/foo/bar", "~/foo/.*"},
		{"/FOOD", "~/foo", "/"},
		{"/a", "=/a", "!~/(.*)"},
		{"/adm/x", "!/adm", "~/(.*)"},
		{"/adm/x", "!/adm", "!~/(.*)"},
		{"/adm/x", "!/adm", "~/adm(/|$)(.*)", "~/adm/.*"},
		{"/adm/x.css", "!/adm", `~/.*\.css`},
		{"/adm/x.css", "!/adm", `-~/.*\.css`},
		{"/x.css", `~/.*\.css`, "!/"},
		{"/application/x.php", `!~/.*\.php`, "/application"},
		{"/b/public", "~/(a|b)/public", "!~/(a|b)"},
		{"/a/\n/b", "!~/a/.*/b", "/"},
	} {
		routes := slices.Clone(c[1:])
		for range 2 {
			slices.Reverse(routes)

			var table Table[string]
			for _, route := range routes {
				text := strings.TrimLeft(route, "!-")
				match := map[byte]schema.PathMatch{'~': schema.MatchPattern, '=': schema.MatchExact, '/': schema.MatchPrefix}[text[0]]
				listed := &schema.Route{Host: "a", Match: match, Path: strings.TrimLeft(text, "~="), Guarded: route[0] == '!'}
				if route[0] == '-' {
					listed.Deny = make([]netip.Prefix, 1)
				}

				compiled, err := Compile(listed)
				if err != nil {
					t.Fatal(err)
				}
				table.Add(compiled, route)
			}

			if got := table.Find("a", c[0]); got != c[1] {
				t.Errorf("%q goes to %s among %s", c[0], got, routes)
			}
		}
	}
}

func TestInvalidPatterns(t *testing.T) {
	for _, text := range []string{"/(", "/a)|(b", "admin.*", "/(a|bc|def){1000}", `/(a)\1`} {
		if _, err := Compile(&schema.Route{Match: schema.MatchPattern, Path: text}); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

func TestExamplesAreBounded(t *testing.T) {
	r, err := Compile(&schema.Route{Match: schema.MatchPattern, Path: "/((a{1000}){0}){100}"})
	if err != nil || len(strings.Join(r.Examples(), "")) > 10 {
		t.Errorf("the examples are too long, or: %v", err)
	}
}
