package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// values returns the scalars of a JSON text and the lengths of its arrays, by path.
func values(t *testing.T, text []byte) map[string]string {
	var root any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	must(t, decoder.Decode(&root))

	out := map[string]string{}
	var walk func(string, any)
	walk = func(path string, value any) {
		switch v := value.(type) {
		case nil:
		case map[string]any:
			for key, x := range v {
				walk(path+"."+key, x)
			}
		case []any:
			out[path] = fmt.Sprint(len(v), " elements")
			for i, x := range v {
				walk(fmt.Sprintf("%s[%d]", path, i), x)
			}
		default:
			out[path] = fmt.Sprint(v)
		}
	}
	walk("", root)
	return out
}

// keepsValues checks that a JSON text has all values of a saved one.
func keepsValues(t *testing.T, what string, saved, now []byte) {
	t.Helper()
	got := values(t, now)
	for path, want := range values(t, saved) {
		if got[path] != want {
			t.Errorf("%s: %s is %q, and was %q", what, path, got[path], want)
		}
	}
}

// TestCompatibleDocuments checks that trees stay valid and keep their automatic addresses and ports, on which
// the nodes of both releases must agree. In the fixture, the file NAME.automatic ends each tree.
func TestCompatibleDocuments(t *testing.T) {
	for release, fixture := range Released(t, "documents.txtar", func() []byte { return validTrees(t) }) {
		t.Run(release, func(t *testing.T) { keepsTrees(t, fixture) })
	}
}

func keepsTrees(t *testing.T, fixture []byte) {
	var files []schema.File
	for _, f := range txtar.Parse(fixture).Files {
		if !strings.HasSuffix(f.Name, ".automatic") {
			files = append(files, schema.File{Path: f.Name, Content: f.Data})
			continue
		}

		got, err := automaticValues(files)
		if err != nil {
			t.Errorf("%s: %v", f.Name, err)
		} else if diff := cmp.Diff(string(f.Data), string(got)); diff != "" {
			t.Errorf("%s (-released +now):\n%s", f.Name, diff)
		}
		files = nil
	}
}

// automaticValues returns what `poplin allocate` prints for a tree, without the places in files.
func automaticValues(files []schema.File) (out []byte, err error) {
	missing, diagnostics, err := parser.New().Allocate(files, false)
	if diagnostics.Errors() > 0 {
		return nil, fmt.Errorf("the tree is invalid: %v", diagnostics)
	}

	for _, m := range missing {
		out = fmt.Appendf(out, "# %s\n%s\n", m.Object, m.YAML)
	}
	return out, err
}

// rareFields is a tree with the fields and forms that the examples and the lab do not cover.
const rareFields = "testdata/rare-fields"

// TestRareFieldsAreValid keeps the tree fit for the fixture of the next release.
func TestRareFieldsAreValid(t *testing.T) { readRareFields(t) }

func readRareFields(t *testing.T) (files []schema.File, automatic []byte) {
	tree, err := source.Read(rareFields)
	must(t, err)

	automatic, err = automaticValues(tree.Files)
	must(t, err)
	return tree.Files, automatic
}

// validTrees returns the fixture for the trees of the examples and of the lab, and for rareFields.
func validTrees(t *testing.T) []byte {
	var out txtar.Archive
	add := func(path string, files []schema.File, automatic []byte) {
		for _, f := range files {
			out.Files = append(out.Files, txtar.File{Name: f.Path, Data: f.Content})
		}
		out.Files = append(out.Files, txtar.File{Name: filepath.Base(path) + ".automatic", Data: automatic})
	}

	for _, pattern := range []string{"examples/*", "cmd/poplin/testdata/trees/*", "cmd/poplin/testdata/lab/*.txtar"} {
		paths, _ := filepath.Glob(filepath.Join(Root(t), pattern))
		for _, path := range paths {
			tree, _ := source.Read(path)
			if script, err := txtar.ParseFile(path); err == nil {
				for _, f := range script.Files {
					if name, found := strings.CutPrefix(f.Name, "tree/"); found {
						tree.Files = append(tree.Files, schema.File{Path: name, Content: f.Data})
					}
				}
			}

			if automatic, err := automaticValues(tree.Files); err == nil && hasNewField(out, tree.Files) {
				add(path, tree.Files, automatic)
			}
		}
	}

	files, automatic := readRareFields(t)
	add(rareFields, files, automatic)
	return txtar.Format(&out)
}

// hasNewField reports whether files have the name of a field that the archive lacks.
func hasNewField(archive txtar.Archive, files []schema.File) bool {
	have := txtar.Format(&archive)
	return slices.ContainsFunc(files, func(f schema.File) bool {
		return slices.ContainsFunc(bytes.Fields(f.Content), func(word []byte) bool {
			return bytes.HasSuffix(word, []byte(":")) && !bytes.Contains(have, bytes.TrimLeft(word, "[{"))
		})
	})
}

// fieldSchema is the part of a JSON Schema on which documents rely.
type fieldSchema struct {
	Ref         string                 `json:"$ref"`
	Class       string                 `json:"x-class"`
	Definitions map[string]fieldSchema `json:"$defs"`
	Properties  map[string]fieldSchema
	Items       *fieldSchema
	Required    []string
	Enum        []any
}

// TestCompatibleFields covers the fields that no saved tree uses.
func TestCompatibleFields(t *testing.T) {
	var root fieldSchema
	must(t, json.Unmarshal(schema.Schema(), &root))

	var lines []string
	var walk func(string, fieldSchema)
	walk = func(path string, s fieldSchema) {
		if s.Ref != "" {
			walk(path, root.Definitions[filepath.Base(s.Ref)])
		}
		if s.Items != nil {
			walk(path+"[]", *s.Items)
		}
		for _, value := range s.Enum {
			lines = append(lines, fmt.Sprintf("%s value %#v", path, value))
		}

		for name, field := range s.Properties {
			if field.Class == "refused" {
				continue
			}
			lines = append(lines, path+"."+name)
			if !slices.Contains(s.Required, name) {
				lines = append(lines, path+"."+name+" optional")
			}
			walk(path+"."+name, field)
		}
	}

	for name, s := range root.Definitions {
		if _, isKind := s.Properties["apiVersion"]; isKind {
			walk(name, s)
		}
	}
	Keeps(t, "fields.txt", lines)
}
