//gate:norace TestGolden covers the goroutines of the package.

package parser_test

import (
	"bytes"
	"flag"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

var update = flag.Bool("update", false, "rewrite the expected output in testdata")

func TestMain(m *testing.M) {
	// With their small heap, the property tests would spend much of their time collecting garbage.
	debug.SetGCPercent(800)
	m.Run()
}

// base is the tree that a case starts from. A cluster.yaml in the case replaces
// it.
const base = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: test}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], overlay: {backend: udp}}
`

// expected is the file of a case with the expected diagnostics.
const expected = "diagnostics"

// missingFile is the file of a case with the expected output of Allocate.
const missingFile = "missing"

// readCase reads a tree from an archive. A file named no-cluster removes base.
func readCase(t testing.TB, path string) ([]schema.File, *archive) {
	t.Helper()
	a := readArchive(t, path)
	files := []schema.File{{Path: "cluster.yaml", Content: []byte(base)}}
	for _, f := range a.files {
		switch f.name {
		case "no-cluster":
			files = files[1:]
		case "cluster.yaml":
			files[0].Content = f.data
		case expected, missingFile, routesFile:
		default:
			files = append(files, schema.File{Path: f.name, Content: f.data})
		}
	}
	return files, a
}

// compare checks one file of an archive, or rewrites it.
func compare(t *testing.T, path string, a *archive, name string, got []byte) {
	t.Helper()
	want := a.get(name)
	if bytes.Equal(got, want) {
		return
	}
	if !*update {
		t.Errorf("%s differs (-want +got):\n%s", name, cmp.Diff(string(want), string(got)))
		return
	}
	a.set(name, got)
	a.write(t, path)
}

// hasExpectedErrors reports whether an invalid tree has errors, and a valid one has only those of Config.Unsafe.
func hasExpectedErrors(config *schema.Config, diagnostics schema.Diagnostics) bool {
	if config == nil {
		return diagnostics.Errors() > 0
	}
	return diagnostics.Errors() == config.Unsafe.Errors()
}

func newParser(t testing.TB) *parser.Parser {
	t.Helper()
	p := parser.New()
	return p
}

//gate:race Parse reads the files in parallel.
func TestGolden(t *testing.T) {
	paths, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(paths) == 0 {
		t.Fatal("no cases", err)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txtar"), func(t *testing.T) {
			files, archive := readCase(t, path)
			p := newParser(t)
			config, diagnostics := p.Parse(files)
			if !hasExpectedErrors(config, diagnostics) {
				t.Errorf("config is nil: %v, with %d errors", config == nil, diagnostics.Errors())
			}
			var out bytes.Buffer
			diagnostics.WriteText(&out, false)
			out.WriteString(p.Counts().Summary(diagnostics) + "\n")
			compare(t, path, archive, expected, out.Bytes())
			compare(t, path, archive, routesFile, routesText(config))
		})
	}
}

// TestAllocateGolden compares the output of Allocate with the file missing of
// each case.
func TestAllocateGolden(t *testing.T) {
	paths, err := filepath.Glob("testdata/allocate/*.txtar")
	if err != nil || len(paths) == 0 {
		t.Fatal("no cases", err)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txtar"), func(t *testing.T) {
			files, archive := readCase(t, path)
			missing, diagnostics, err := newParser(t).Allocate(files, strings.Contains(path, "subnets"))
			if err != nil || len(diagnostics) > 0 {
				t.Fatal(err, diagnostics)
			}
			var got bytes.Buffer
			for _, m := range missing {
				fmt.Fprintf(&got, "%s: %s\n%s\n", m.Place, m.Object, m.YAML)
			}
			compare(t, path, archive, missingFile, got.Bytes())
		})
	}
}
