package text

import (
	"os/exec"
	"strings"
	"testing"
	"unicode/utf8"
)

// TestCommandInShell checks that each name reaches the program as one argument.
func TestCommandInShell(t *testing.T) {
	names := []string{"", "fix(web)", "it's", "$(echo a)", "`echo a`", "a\n", "~", "#a", "{a,b}", "grün", "a\u202eb", "%s", "a -- b"}
	for c := 1; c < 256; c++ {
		names = append(names, string([]byte{byte(c)}), string([]byte{'a', byte(c), 'b'}))
	}

	var script, want strings.Builder
	for _, name := range names {
		script.WriteString(Command(`printf '<%%s>' %s`, name) + "\n")
		want.WriteString("<" + name + ">")
	}

	got, err := exec.Command("sh", "-c", script.String()).CombinedOutput()
	if err != nil || string(got) != want.String() {
		t.Errorf("got %q, %v\nwant %q", got, err, want.String())
	}
	if !utf8.ValidString(script.String()) || strings.Contains(script.String(), "\x1b") {
		t.Error("the commands are not printable")
	}
}

func TestCommandFlags(t *testing.T) {
	for name, want := range map[string]string{
		"main@4f2c9e1": "poplin ack main@4f2c9e1",
		"-rc1":         "poplin ack -- -rc1",
		"=a":           "poplin ack '=a'",
		"a -- b":       "poplin ack 'a -- b'",
	} {
		if got := Command("poplin ack -- %s", name); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
