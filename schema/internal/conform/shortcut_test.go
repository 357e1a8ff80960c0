package conform

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// sample is a document of a supported kind.
type sample struct {
	kind string
	root *syntax.Node
}

func samplesIn(text string) (out []sample) {
	documents, _ := syntax.ReadYAML([]byte(text))
	for _, n := range documents {
		if kind := n.String("kind"); slices.Contains(Shared().names, kind) {
			out = append(out, sample{kind, n})
		}
	}
	return out
}

// schemaExamples returns the examples of all kinds.
func schemaExamples(t testing.TB) (out []sample) {
	for _, k := range Shared().names {
		examples, _ := Shared().lookup("/$defs/" + k)["examples"].([]any)
		for _, example := range examples {
			text, err := json.Marshal(example)
			if err != nil {
				t.Fatal(err)
			}
			out = append(out, samplesIn(string(text))...)
		}
	}
	return out
}

// goldenSamples returns the documents of the golden tests, valid and invalid.
func goldenSamples(t testing.TB) (out []sample) {
	paths, _ := filepath.Glob("../../parser/testdata/*.txtar")
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range strings.Split(string(text), "\n-- ") {
			_, content, _ := strings.Cut(file, " --\n")
			out = append(out, samplesIn(content)...)
		}
	}
	return out
}

// checkShortcut fails if the shortcut accepts what the library refuses. It reports whether it accepts.
func checkShortcut(t *testing.T, s sample) bool {
	v := Shared()
	if !v.shortcuts[s.kind].accepts(s.root) {
		return false
	}

	if err := v.kinds()[s.kind].Validate(s.root.JSON()); err != nil {
		text, _ := json.Marshal(s.root.JSON())
		t.Fatalf("the shortcut accepts %s: %#v", text, err)
	}
	return true
}

func TestShortcutAcceptsExamples(t *testing.T) {
	for _, s := range schemaExamples(t) {
		if !strings.HasSuffix(s.kind, "List") && !checkShortcut(t, s) {
			t.Errorf("an ordinary %s needs the library", s.kind)
		}
	}
}

// TestShortcutAgreesWithLibrary replaces each field of many documents with values of all types, once for each path.
func TestShortcutAgreesWithLibrary(t *testing.T) {
	lists, _ := syntax.ReadYAML([]byte(`[null, true, 0, -1, 1, 70000, 9999999999, 1.5, 2.0, "", a, "Not a Name!", 10.0.0.1,
		[], [a], [a, a, a], [10.0.0.1, 10.0.0.1, 10.0.0.1], [1], [null], [{}], {}, {a: b}, {"no key": b}, {a: 1}, {a: null}]`))

	tried, accepted := map[string]bool{}, 0
	var vary func(s sample, n *syntax.Node, path string)
	vary = func(s sample, n *syntax.Node, path string) {
		for i, original := range n.Items {
			at := path + "[]"
			if n.Kind == syntax.Mapping {
				at = path + "." + n.Keys[i].Text
			}

			if !tried[at] {
				tried[at] = true
				for _, n.Items[i] = range lists[0].Items {
					if checkShortcut(t, s) {
						accepted++
					}
				}
				n.Items[i] = original
			}
			vary(s, original, at)
		}
	}

	for _, s := range append(schemaExamples(t), goldenSamples(t)...) {
		if checkShortcut(t, s) {
			vary(s, s.root, s.kind)
		}
	}
	if len(tried) < 200 || accepted < 500 {
		t.Errorf("only %d fields were varied, and %d variants accepted", len(tried), accepted)
	}
}

func TestShortcutLeavesUnknownKeywordsToTheLibrary(t *testing.T) {
	word := &syntax.Node{Kind: syntax.String, Text: "a"}
	for source, want := range map[string]bool{
		`{"type": "string", "x-class": "harmless"}`: true,
		`{"type": "string", "pattern": "b"}`:        false,
		`{"format": "email"}`:                       false,
		`{"$ref": "#/$defs/missing"}`:               false,
		`{"const": ["a"]}`:                          false,
		`{"const": "a", "enum": ["b"]}`:             false,
	} {
		var decoded any
		if err := json.Unmarshal([]byte(source), &decoded); err != nil {
			t.Fatal(err)
		}
		if got := (shortcuts{made: map[string]*shortcut{}}).of(decoded).accepts(word); got != want {
			t.Errorf("%s: accepts is %v", source, got)
		}
	}
}

func FuzzShortcut(f *testing.F) {
	for _, s := range schemaExamples(f) {
		text, _ := json.Marshal(s.root.JSON())
		f.Add(string(text))
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, s := range samplesIn(text) {
			checkShortcut(t, s)
		}
	})
}

func BenchmarkValidate(b *testing.B) {
	v := Shared()
	for _, s := range schemaExamples(b) {
		if s.kind != "Service" && s.kind != "EndpointSlice" {
			continue
		}
		b.Run(fmt.Sprint(s.kind, "/shortcut"), func(b *testing.B) {
			for b.Loop() {
				v.shortcuts[s.kind].accepts(s.root)
			}
		})
		b.Run(fmt.Sprint(s.kind, "/library"), func(b *testing.B) {
			for b.Loop() {
				_ = v.kinds()[s.kind].Validate(s.root.JSON())
			}
		})
	}
}
