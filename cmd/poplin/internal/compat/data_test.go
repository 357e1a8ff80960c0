package compat

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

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

// TestCompatibleDocuments checks that trees stay valid and keep their meaning, which includes
// defaults and automatic addresses. In the fixture, the file NAME.config ends each tree.
func TestCompatibleDocuments(t *testing.T) {
	Each(t, "documents.txtar", func() []byte { return validTrees(t) }, func(t *testing.T, saved []byte) {
		var files []schema.File
		for _, f := range txtar.Parse(saved).Files {
			if !strings.HasSuffix(f.Name, ".config") {
				files = append(files, schema.File{Path: f.Name, Content: f.Data})
				continue
			}

			config, diagnostics := configOf(t, files)
			if config == nil {
				t.Fatalf("%s: %v", f.Name, diagnostics)
			}
			keepsValues(t, f.Name, f.Data, config)
			files = nil
		}
	})
}

func configOf(t *testing.T, files []schema.File) ([]byte, schema.Diagnostics) {
	c, diagnostics := parser.New().Parse(files)
	if c == nil {
		return nil, diagnostics
	}

	// The JSON form of a document is only its name, and the fixture of release 0.1.0 has nothing else.
	documents := map[string]any{
		"cluster": c.Cluster, "nodes": c.Nodes, "subnets": c.Subnets, "pods": c.Pods, "services": c.Services, "slices": c.Slices,
		"policies": c.Policies, "namespaces": c.Namespaces, "routes": c.Routes, "certificates": c.Certificates,
		"projects": c.Projects, "secrets": c.Secrets,
	}
	documents["fields"] = expand(reflect.ValueOf(documents))

	text, err := json.Marshal(documents)
	must(t, err)
	return text, nil
}

// expand converts a value to maps and lists that have all exported fields of the module's
// structs, whatever their methods encode. It omits places in files, which are text for people.
func expand(v reflect.Value) any {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return "nil" // keepsValues would skip a null
		}
		return expand(v.Elem())
	case reflect.Slice, reflect.Array:
		list := []any{}
		for _, element := range v.Seq2() {
			list = append(list, expand(element))
		}
		return list
	case reflect.Map:
		entries := map[string]any{}
		for key, value := range v.Seq2() {
			entries[fmt.Sprint(key)] = expand(value)
		}
		return entries
	case reflect.Struct:
		if _, isText := v.Interface().(encoding.TextMarshaler); isText && !strings.HasPrefix(v.Type().PkgPath(), module) {
			return v.Interface() // such as an address
		}

		fields := map[string]any{}
		for field, value := range v.Fields() {
			if field.IsExported() && field.Type != reflect.TypeFor[schema.Place]() {
				fields[field.Name] = expand(value)
			}
		}
		return fields
	}
	return v.Interface()
}

// rareFields is a tree with the fields and forms that the examples and the lab do not cover.
const rareFields = "testdata/rare-fields"

// TestRareFieldsAreValid keeps the tree fit for the fixture of the next release.
func TestRareFieldsAreValid(t *testing.T) { readRareFields(t) }

func readRareFields(t *testing.T) (files []schema.File, config []byte) {
	tree, err := source.Read(rareFields)
	must(t, err)

	config, diagnostics := configOf(t, tree.Files)
	if config == nil {
		t.Fatalf("%s: %v", rareFields, diagnostics)
	}
	return tree.Files, config
}

// validTrees returns the fixture for the trees of the examples and of the lab, and for rareFields.
func validTrees(t *testing.T) []byte {
	var out txtar.Archive
	add := func(path string, files []schema.File, config []byte) {
		for _, f := range files {
			out.Files = append(out.Files, txtar.File{Name: f.Path, Data: f.Content})
		}
		out.Files = append(out.Files, txtar.File{Name: filepath.Base(path) + ".config", Data: config})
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

			if config, _ := configOf(t, tree.Files); config != nil && hasNewField(out, tree.Files) {
				add(path, tree.Files, config)
			}
		}
	}

	files, config := readRareFields(t)
	add(rareFields, files, config)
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
	Default     any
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
		if s.Default != nil {
			lines = append(lines, fmt.Sprintf("%s default %v", path, s.Default))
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
