package parser_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// TestLimits checks that excessive documents are refused with a reason.
func TestLimits(t *testing.T) {
	bomb := "a: &a [x,x,x,x,x,x,x,x,x,x]\n"
	for c := 'b'; c <= 'i'; c++ {
		bomb += fmt.Sprintf("%c: &%c [%s]\n", c, c, strings.TrimSuffix(strings.Repeat(fmt.Sprintf("*%c,", c-1), 10), ","))
	}
	for name, test := range map[string]struct{ text, want string }{
		"bomb":    {bomb, "more than 100000 values"},
		"depth":   {strings.Repeat("[", 65) + strings.Repeat("]", 65), "nested deeper than 64 levels"},
		"abyss":   {strings.Repeat("[", 500_000), ""},
		"indent":  {deepBlock(400), "nested deeper than 64 levels"},
		"size":    {strings.Repeat("# comment\n", 200_000), "at most 1048576 (1 MiB) are read"},
		"utf-8":   {"kind: Pod\na: \xff\n", "the text is not UTF-8"},
		"control": {"a: \x07\n", "control character"},
		"anchors": {"a: &x {b: *x}\n", "nested deeper"},
		"aliases": {"a: &a " + strings.Repeat("x", 400_000) + "\nb: [" + strings.Repeat("*a,", 90_000) + "]\n", "more than 2097152 bytes of text"},
		"tags":    {strings.Repeat("%TAG !a! b\n", 80_000) + "---\na: 1\n", "%TAG is not supported"},
	} {
		t.Run(name, func(t *testing.T) {
			_, diagnostics := newParser(t).Parse(one(test.text))
			for _, d := range diagnostics {
				if d.Severity == schema.Error && strings.Contains(d.Message, test.want) {
					return
				}
			}
			t.Errorf("want %q in %v", test.want, diagnostics)
		})
	}
}

// TestManyErrors checks that memory and output for an invalid document depend
// on the number of errors that are shown, not on the number of all errors or
// the length of their lines.
func TestManyErrors(t *testing.T) {
	const count, length = 6000, 140
	fields := func(separator string) string {
		var b strings.Builder
		for i := range count {
			fmt.Fprintf(&b, "%s\"%0*d\": 1", separator, length, i)
		}
		return b.String()
	}
	node := "{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: [192.0.2.1]"
	for name, text := range map[string]string{
		"one line": node + fields(", ") + "}}",
		"lines":    node + fields(",\n") + "}}",
		"twice":    "{kind: Pod, a: 1" + strings.Repeat(", a: 1", count) + "}",
		"documents": strings.Repeat(`{"kind": "Pod", "a": `+strings.Repeat("0", length)+`}
--- `, count),
		"kinds": strings.Repeat("{apiVersion: v1, kind: Servic}\n--- ", count),
	} {
		t.Run(name, func(t *testing.T) {
			p := newParser(t)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, diagnostics := p.Parse(one(text))
			var out bytes.Buffer
			diagnostics.WriteText(&out, false)
			runtime.ReadMemStats(&after)
			if n := diagnostics.Errors(); n != count {
				t.Errorf("%d errors, want %d", n, count)
			}
			if want := fmt.Sprintf("\n... and %d more errors\n", count-len(diagnostics)); !strings.HasSuffix(out.String(), want) {
				t.Errorf("output does not end with %q", want)
			}
			if out.Len() > 100_000 {
				t.Errorf("%d bytes of output", out.Len())
			}
			if spent := after.TotalAlloc - before.TotalAlloc; spent > 200<<20 {
				t.Errorf("%d MiB allocated for %d bytes", spent>>20, len(text))
			}
		})
	}
}

// TestLongNames checks that messages shorten long names.
func TestLongNames(t *testing.T) {
	long := strings.Repeat("x", 500_000)
	for _, text := range []string{
		"apiVersion: v1\nkind: " + long,
		"apiVersion: v1\nkind: Pod\nmetadata: {name: " + long + ", a: 1}\nspec: {" + long + "y: 1}",
	} {
		_, diagnostics := newParser(t).Parse(one(text))
		var out bytes.Buffer
		diagnostics.WriteText(&out, false)
		if out.Len() > 10_000 || len(diagnostics) == 0 {
			t.Errorf("%d diagnostics with %d bytes", len(diagnostics), out.Len())
		}
	}
}

func deepBlock(levels int) string {
	var b strings.Builder
	for i := range levels {
		b.WriteString(strings.Repeat(" ", i) + "a:\n")
	}
	return b.String()
}

// TestTruncated parses every golden truncated and with random bytes changed.
// The parser must not panic, and must report places inside the text.
func TestTruncated(t *testing.T) {
	t.Parallel()
	paths, _ := filepath.Glob("testdata/*.txtar")
	random := rand.New(rand.NewPCG(1, 2))
	p := newParser(t)
	for _, path := range paths {
		files, _ := readCase(t, path)
		for _, f := range files {
			for range 20 {
				content := bytes.Clone(f.Content[:random.IntN(len(f.Content)+1)])
				for range random.IntN(3) {
					if len(content) > 0 {
						content[random.IntN(len(content))] = "{}[]:-#&* \t\n\"'"[random.IntN(14)]
					}
				}
				checkParse(t, p, f.Path, content)
			}
		}
	}
}

// checkParse parses a file and checks what is true for every text.
func checkParse(t *testing.T, p *parser.Parser, path string, content []byte) {
	t.Helper()
	checkParseWith(t, p, base, path, content)
	checkParseWith(t, p, clusterWith("networkPolicy: enforce"), path, content)
}

func checkParseWith(t *testing.T, p *parser.Parser, cluster, path string, content []byte) {
	t.Helper()
	files := []schema.File{{Path: "0.yaml", Content: []byte(cluster)}, {Path: path, Content: content}}
	config, diagnostics := p.Parse(files)
	if !hasExpectedErrors(config, diagnostics) {
		t.Errorf("config %v with %d errors", config, diagnostics.Errors())
	}
	lines := bytes.Count(content, []byte("\n")) + 1
	for _, d := range diagnostics {
		if d.Message == "" || d.Line < 0 || d.File == path && d.Line > lines {
			t.Errorf("diagnostic %+v for a file of %d lines", d, lines)
		}
	}
	var out bytes.Buffer
	diagnostics.WriteText(&out, false)
	if missing, _, err := p.Allocate(files, false); err == nil && config != nil && (config.Automatic == 0) != (len(missing) == 0) {
		t.Errorf("%d addresses are automatic, but Allocate lists %v", config.Automatic, missing)
	}
}

func FuzzParse(f *testing.F) {
	paths, _ := filepath.Glob("testdata/*.txtar")
	for _, path := range paths {
		files, _ := readCase(f, path)
		for _, file := range files {
			f.Add(strings.HasSuffix(file.Path, ".json"), file.Content)
		}
	}
	p := newParser(f)
	f.Fuzz(func(t *testing.T, json bool, content []byte) {
		path := "a.yaml"
		if json {
			path = "a.json"
		}
		checkParse(t, p, path, bytes.Clone(content)) // the fuzzer writes over it
	})
}
