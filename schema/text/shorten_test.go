package text

import (
	"strings"
	"testing"
)

func TestLongListsAreCounted(t *testing.T) {
	list := []string{"a", "b", "c"}

	for n, want := range map[int][2]string{1: {"a|and 2 more", "a and 2 more"}, 2: {"a|b|and 1 more", "a|b and 1 more"},
		3: {"a|b|c", "a|b|c"}} {
		if got := [2]string{strings.Join(Shorten(list, n), "|"), JoinFirst(list, n, "|")}; got != want {
			t.Errorf("the first %d: got %q, want %q", n, got, want)
		}
	}
	if got := strings.Join(list, ""); got != "abc" {
		t.Errorf("the list has changed to %s", got)
	}
}

func TestLongTextsAreCutBetweenCharacters(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{Truncate("aüb", 2), "a"},
		{Truncate("aüb", 4), "aüb"},
		{Clip("aüb", 4), "aüb"},
		{Clip("aübcde", 5), "a…"},
		{ClipMiddle("aübc", 5), "aübc"},
		{ClipMiddle("aü---üb", 4), "a…b"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
