package main

import (
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Maximum lengths in lines. Tests may be longer.
const (
	maxFile     = 400
	maxFunction = 70
)

// TestHouseRules checks every file against the rules of CONTRIBUTING.md that a
// program can check.
func TestHouseRules(t *testing.T) {
	t.Parallel()
	for _, p := range listPackages(t) {
		if p.Doc == "" && !documentedByTest(p) {
			t.Errorf("%s has no package comment", p.name())
		}
		for _, name := range p.GoFiles {
			checkFile(t, p, name, maxFile)
		}
		for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
			checkFile(t, p, name, 0)
		}
	}
}

// TestTopLevel checks that there are no new top-level folders: they show the
// architecture.
func TestTopLevel(t *testing.T) {
	t.Parallel()
	folders := map[string]bool{}
	for _, p := range listPackages(t) {
		first, _, _ := strings.Cut(p.name(), "/")
		folders[first] = true
	}
	for name := range folders {
		if !slices.Contains([]string{"schema", "reconciler", "overlay", "cmd", "examples", "systemd"}, name) {
			t.Errorf("package in %s", name)
		}
	}
}

// documentedByTest reports whether a package has only tests, and a package
// comment in one of them.
func documentedByTest(p listedPackage) bool {
	if len(p.GoFiles) > 0 {
		return false
	}
	for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.ParseComments|parser.PackageClauseOnly)
		if err == nil && file.Doc != nil {
			return true
		}
	}
	return false
}

// checkFile checks one file. limit is its maximum length; 0 means no limit.
func checkFile(t *testing.T, p listedPackage, name string, limit int) {
	path := filepath.Join(p.Dir, name)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, path, text, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	where := func(n ast.Node) string {
		at := set.Position(n.Pos())
		at.Filename = filepath.Join(p.name(), name)
		return at.String()
	}
	if formatted, err := format.Source(text); err != nil || string(formatted) != string(text) {
		t.Errorf("%s: gofmt would change it", where(file))
	}
	lines := set.Position(file.End()).Line
	if limit > 0 && lines > limit {
		t.Errorf("%s has %d lines, more than %d: split it by topic", where(file), lines, limit)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Recv == nil && n.Name.Name == "init" {
				t.Errorf("%s: do not use init; call the function where it is needed", where(n))
			}
			if length := set.Position(n.End()).Line - set.Position(n.Pos()).Line + 1; limit > 0 && length > maxFunction {
				t.Errorf("%s: %s has %d lines, more than %d", where(n), n.Name.Name, length, maxFunction)
			}
		case *ast.CallExpr:
			// The programs for scripts may print. Some of them are in test files.
			if what := strayPrint(n); what != "" && !strings.HasSuffix(name, "_test.go") && p.name() != labClients {
				t.Errorf("%s: %s writes to standard output or error: use an io.Writer or the log", where(n), what)
			}
			if limit > 0 && printsToTerminal(p.name()) && printsValues(n) {
				t.Errorf("%s: use display.Printf, which escapes control characters", where(n))
			}
		case *ast.ImportSpec:
			if n.Name != nil && n.Name.Name == "_" && n.Path.Value != `"embed"` {
				t.Errorf("%s: import for side effects", where(n))
			}
		}
		return true
	})
}

// printsToTerminal reports whether a package is a command or a view.
func printsToTerminal(pkg string) bool {
	return isIn(pkg, []string{"cmd/poplin", internal + "cli/...", internal + "subjects/*/view"})
}

// strayPrint returns the name of a function that prints to standard output or
// error, or "" for other calls.
func strayPrint(call *ast.CallExpr) string {
	switch f := call.Fun.(type) {
	case *ast.Ident:
		if f.Name == "print" || f.Name == "println" {
			return f.Name
		}
	case *ast.SelectorExpr:
		pkg, ok := f.X.(*ast.Ident)
		if !ok {
			return ""
		}
		if pkg.Name == "fmt" && slices.Contains([]string{"Print", "Printf", "Println"}, f.Sel.Name) {
			return "fmt." + f.Sel.Name
		}
		if pkg.Name == "log" && (strings.HasPrefix(f.Sel.Name, "Print") || strings.HasPrefix(f.Sel.Name, "Fatal")) {
			return "log." + f.Sel.Name
		}
	}
	return ""
}

// printsValues reports whether a call of fmt.Fprint, Fprintf or Fprintln prints
// anything but literals.
func printsValues(call *ast.CallExpr) bool {
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || !strings.HasPrefix(f.Sel.Name, "Fprint") {
		return false
	}
	return slices.ContainsFunc(call.Args[1:], func(a ast.Expr) bool { _, literal := a.(*ast.BasicLit); return !literal })
}
