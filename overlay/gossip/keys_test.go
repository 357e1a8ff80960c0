package gossip

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadKeys(t *testing.T) {
	key := "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
	wide := func(s string) string { return strings.Join(strings.Split(s, ""), "\x00") + "\x00" }
	for name, test := range map[string]struct {
		text string
		mode os.FileMode
		want string // part of the error; "" for none
	}{
		"good":                  {"# one\n" + key + "\n\n  " + key + "\n", 0o640, ""},
		"Notepad":               {"\ufeff" + key + "\r\n" + key + "\r\n", 0o600, ""},
		"PowerShell":            {"\xff\xfe" + wide(key+"\r\n"+key+"\r\n"), 0o600, ""},
		"UTF-16 without a mark": {wide(key), 0o600, ":1: not a base64 key"},
		"world-readable":        {key, 0o644, "open to every user"},
		"world-writable":        {key, 0o602, "open to every user"},
		"short":                 {"AAAA", 0o600, ":1: not a base64 key"},
		"not base64":            {"# key\nhello", 0o600, ":2: not a base64 key"},
		"empty":                 {"# nothing\n", 0o600, "no key"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "gossip.key")
			if err := os.WriteFile(path, []byte(test.text), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := os.Chmod(path, test.mode); err != nil {
				t.Fatal(err)
			}
			keys, err := readKeys(path)
			if test.want == "" && (err != nil || len(keys) != 2) {
				t.Errorf("%d keys, %v", len(keys), err)
			}
			if test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("error %v, want %q", err, test.want)
			}
		})
	}
}
