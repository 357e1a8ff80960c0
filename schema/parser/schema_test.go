package parser

import (
	"go/ast"
	goparser "go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema/internal/conform"
)

// TestStep compares the conversions with the schema: the conversion of a kind
// must read every supported field, and no other.
func TestStep(t *testing.T) {
	functions := readFunctions(t)
	v := conform.Shared()
	for kind, start := range map[string]string{
		"Cluster": "cluster", "Subnet": "subnet", "Node": "node", "Pod": "pod", "Service": "service", "EndpointSlice": "slice", "Endpoints": "endpoints",
		"NetworkPolicy": "policy", "Namespace": "namespace", "Ingress": "ingress.ingress", "Project": "project",
		"Expectation": "expectation",
	} {
		var paths []string
		schemaFields(v.Definition(kind), "", &paths)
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

// functions is the source of the conversions by name. The names of those in package ingress start with "ingress.".
type functions map[string]*ast.FuncDecl

func readFunctions(t *testing.T) functions {
	out := functions{}
	out.read(t, "*.go", "")
	out.read(t, "../internal/ingress/*.go", "ingress.")
	return out
}

// read adds the conversions in the files that match a pattern, with a prefix before their names.
func (fs functions) read(t *testing.T, pattern, prefix string) {
	paths, err := filepath.Glob(pattern)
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
				fs[prefix+f.Name.Name] = f
			}
		}
	}
}

// fields adds the names of the fields that a function and those that it calls read
// from nodes.
func (fs functions) fields(name string, out, seen map[string]bool) {
	f := fs[name]
	if f == nil || seen[name] {
		return
	}
	seen[name] = true
	prefix := strings.TrimSuffix(name, f.Name.Name)
	ast.Inspect(f, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		switch called := call.Fun.(type) {
		case *ast.Ident:
			fs.fields(prefix+called.Name, out, seen)
		case *ast.SelectorExpr:
			if x, ok := called.X.(*ast.Ident); ok && x.Name == "c" {
				fs.fields(prefix+called.Sel.Name, out, seen)
			} else if ok && x.Name == "ingress" {
				fs.fields("ingress."+called.Sel.Name, out, seen)
			}
			getters := []string{"Get", "String", "Strings", "List", "Texts", "Int", "Bool", "Port"}
			if len(call.Args) == 0 || !slices.Contains(getters, called.Sel.Name) {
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
