package parser

import (
	"encoding/json"
	"fmt"
	"go/ast"
	goparser "go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestStep compares the conversions with the schema: the conversion of a kind
// must read every supported field, and no other.
func TestStep(t *testing.T) {
	functions := readFunctions(t)
	v := newValidator()
	for kind, start := range map[string]string{
		"Cluster": "cluster", "Subnet": "subnet", "Node": "node", "Pod": "pod", "Service": "service", "EndpointSlice": "slice", "Endpoints": "endpoints",
		"NetworkPolicy": "policy", "Namespace": "namespace", "Ingress": "ingress", "Project": "project",
	} {
		var paths []string
		schemaFields(v.lookup("/$defs/"+kind), "", &paths)
		inSchema := map[string]bool{}
		for _, path := range paths {
			inSchema[path[strings.LastIndexByte(path, '.')+1:]] = true
		}
		// These are read for all kinds.
		inGo := map[string]bool{"apiVersion": true, "kind": true, "metadata": true, "name": true, "namespace": true, "labels": true, "annotations": true, "spec": true}
		if kind == "Subnet" {
			inGo["masquerade"] = true // the default is the Cluster's
		}
		functions.fields(start, inGo, map[string]bool{})
		for f := range inSchema {
			if !inGo[f] {
				t.Errorf("%s: %s is in the schema only", kind, f)
			}
		}
		for f := range inGo {
			// Some kinds have no namespace or no spec.
			if !inSchema[f] && f != "namespace" && f != "spec" {
				t.Errorf("%s: %s is in the conversion only", kind, f)
			}
		}
	}
}

// functions is the source of the package's conversions by name.
type functions map[string]*ast.FuncDecl

func readFunctions(t *testing.T) functions {
	out := functions{}
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		file, err := goparser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if ok && !strings.HasSuffix(path, "_test.go") && (f.Recv == nil || types.ExprString(f.Recv.List[0].Type) == "*conversion") {
				out[f.Name.Name] = f
			}
		}
	}
	return out
}

// fields adds the names of the fields that a function and those that it calls read
// from nodes.
func (fs functions) fields(name string, out, seen map[string]bool) {
	f := fs[name]
	if f == nil || seen[name] {
		return
	}
	seen[name] = true
	ast.Inspect(f, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		switch called := call.Fun.(type) {
		case *ast.Ident:
			fs.fields(called.Name, out, seen)
		case *ast.SelectorExpr:
			if x, ok := called.X.(*ast.Ident); ok && x.Name == "c" {
				fs.fields(called.Sel.Name, out, seen)
			}
			if !slices.Contains([]string{"get", "string", "strings", "list", "texts", "int", "bool", "port"}, called.Sel.Name) {
				return true
			}
			if literal, ok := call.Args[0].(*ast.BasicLit); ok {
				field, _ := strconv.Unquote(literal.Value)
				out[field] = true
			}
		}
		return true
	})
}

func schemaFields(schema map[string]any, path string, out *[]string) {
	properties, _ := schema["properties"].(map[string]any)
	for name, p := range properties {
		p := p.(map[string]any)
		here := strings.TrimPrefix(path+"."+name, ".")
		if p["x-class"] != nil {
			continue
		}
		*out = append(*out, here)
		if name == "annotations" {
			continue // a map to the Go types
		}
		schemaFields(p, here, out)
		if items, ok := p["items"].(map[string]any); ok {
			schemaFields(items, here+"[]", out)
		}
	}
}

// TestSchemaText checks that every field has a description and a known class,
// that every refused field has a reason, and that the examples are valid.
func TestSchemaText(t *testing.T) {
	v := newValidator()
	var walk func(path string, x any)
	walk = func(path string, x any) {
		m, ok := x.(map[string]any)
		if !ok {
			return
		}
		if properties, ok := m["properties"].(map[string]any); ok {
			for name, p := range properties {
				p, _ := p.(map[string]any)
				if p["description"] == nil {
					t.Errorf("%s/%s: no description", path, name)
				}
				class := p["x-class"]
				if class != nil && class != "harmless" && class != "refused" {
					t.Errorf("%s/%s: class %v", path, name, class)
				}
				if class == "refused" && p["x-reason"] == nil {
					t.Errorf("%s/%s: refused without a reason", path, name)
				}
				if format, ok := p["format"].(string); ok && v.formats[format].ok == nil {
					t.Errorf("%s/%s: no format %q", path, name, format)
				}
			}
		}
		for name, child := range m {
			if name != "default" && name != "examples" {
				walk(path+"/"+name, child)
			}
		}
	}
	walk("", v.raw)
	for _, k := range documentKinds {
		examples, _ := v.lookup("/$defs/" + k.name)["examples"].([]any)
		for i, example := range examples {
			if err := v.kinds()[k.name].Validate(example); err != nil {
				t.Errorf("%s: example %d: %v", k.name, i, err)
			}
		}
	}
}

// TestClasses gives each harmless and refused field of the schema a value and
// checks the diagnostics.
func TestClasses(t *testing.T) {
	v := newValidator()
	n := 0
	for _, k := range documentKinds {
		var walk func(path []string, f map[string]any)
		walk = func(path []string, schema map[string]any) {
			properties, _ := schema["properties"].(map[string]any)
			for name, p := range properties {
				p := p.(map[string]any)
				here := append(slices.Clone(path), name)
				if p["x-class"] == nil {
					walk(here, p)
					if items, ok := p["items"].(map[string]any); ok {
						walk(append(here, "[]"), items)
					}
					continue
				}
				if k.name == "List" {
					continue
				}
				n++
				t.Run(k.name+"."+strings.Join(here, "."), func(t *testing.T) { checkClass(t, v, k, here, p) })
			}
		}
		walk(nil, v.lookup("/$defs/"+k.name))
	}
	if n < 100 {
		t.Errorf("found only %d fields", n)
	}
}

// checkClass sets the field at a path to a value and, if it has one, to its
// default.
func checkClass(t *testing.T, v *validator, k documentKind, path []string, p map[string]any) {
	p0 := pointer("")
	for _, step := range path {
		if step == "[]" {
			step = "0"
		}
		p0 = p0.field(step)
	}
	if fallback, ok := p["default"]; ok {
		findings, uses := judge(t, v, k, path, fallback)
		for _, f := range findings {
			if f.at == p0 {
				t.Errorf("the default %v is refused: %s", fallback, f.message)
			}
		}
		if len(uses) > 0 {
			t.Errorf("the default %v causes a warning", fallback)
		}
	}
	value := map[string]any{"array": []any{map[string]any{}}, "integer": 7, "string": "other", "object": map[string]any{"x": "y"}}[fmt.Sprint(p["type"])]
	if value == nil {
		value = "other"
	}
	if enum, ok := p["enum"].([]any); ok && p["x-class"] == "harmless" {
		value = enum[len(enum)-1]
	}
	findings, uses := judge(t, v, k, path, value)
	refused := slices.ContainsFunc(findings, func(f finding) bool {
		return f.at == p0 && strings.Contains(f.message, "refused: "+fmt.Sprint(p["x-reason"]))
	})
	if want := p["x-class"] == "refused"; refused != want {
		t.Errorf("refused: %v, want %v (%v)", refused, want, findings)
	}
	if want := p["x-class"] == "harmless" && p["x-silent"] == nil; (len(uses) == 1) != want {
		t.Errorf("%d warnings, want one: %v", len(uses), want)
	}
}

// judge validates a document that only has a value at a path.
func judge(t *testing.T, v *validator, k documentKind, path []string, value any) ([]finding, []harmlessUse) {
	t.Helper()
	for i := len(path) - 1; i >= 0; i-- {
		if path[i] == "[]" {
			value = []any{value}
		} else {
			value = map[string]any{path[i]: value}
		}
	}
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	nodes, errs := readJSON(text)
	if len(errs) > 0 || len(nodes) != 1 {
		t.Fatal(errs)
	}
	var walk fieldWalk
	walk.walk(nodes[0], v.lookup("/$defs/"+k.name))
	return append(v.validate(k.name, nodes[0]), walk.findings...), walk.harmless
}
