package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// sources has the declarations of small packages, by their paths in the module.
type sources map[string]string

// memoryModule type-checks sources. An import path that starts with ./ is in the module.
type memoryModule struct {
	sources sources
	checked map[string]*types.Package
}

// Import implements types.Importer.
func (m memoryModule) Import(importPath string) (*types.Package, error) {
	if p := m.checked[importPath]; p != nil {
		return p, nil
	}

	text := "package " + path.Base(importPath) + "\n" + m.sources[strings.TrimPrefix(importPath, module+"/")]
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, importPath, strings.ReplaceAll(text, `"./`, `"`+module+"/"), 0)
	if err != nil {
		return nil, err
	}

	config := types.Config{Importer: m, IgnoreFuncBodies: true}
	m.checked[importPath], err = config.Check(importPath, files, []*ast.File{file}, nil)
	return m.checked[importPath], err
}

// export returns the result of exportAPI for the packages that are not empty.
func (s sources) export(t *testing.T) []byte {
	m := memoryModule{s, map[string]*types.Package{}}
	for name, text := range s {
		if text != "" {
			_, err := m.Import(module + "/" + name)
			must(t, err)
		}
	}
	return exportAPI(t, slices.Collect(maps.Values(m.checked)))
}

// TestBreakingChanges checks the rules of TestCompatibleGoAPI.
func TestBreakingChanges(t *testing.T) {
	const (
		port    = `type Port struct{ Number int }; func (Port) Valid() bool; `
		planner = `func Open(Port); const Max = 1; `
		api     = `import "./internal/history"; type Status struct{ Log history.Log }; func Last() history.Entry; `
		history = `type Log []Entry; func (Log) Len() int; func Helper(); type Unused int
			type Entry struct{ Change *Change; private int }
			type Change struct{ Count int }; func (*Change) Undo(); `
	)
	released := sources{"planner": port + planner, "api": api, "internal/history": history, "compile": port, "empty": "var _ int"}

	// alias moves planner.Port to another package, which has these declarations.
	alias := func(to, declarations string) sources {
		return sources{"planner": `import to "./` + to + `"; type Port = to.Port; ` + planner, to: declarations}
	}
	// edit replaces a text in the internal package, and move also gives that package another path.
	edit := func(old, replacement string) sources {
		return sources{"internal/history": strings.ReplaceAll(history, old, replacement)}
	}
	move := func(old, replacement string) sources {
		return sources{
			"api":                    strings.ReplaceAll(api, "internal/", "internal/stage/"),
			"internal/history":       "",
			"internal/stage/history": strings.ReplaceAll(history, old, replacement),
		}
	}

	for _, c := range []struct {
		name    string
		changed sources
		want    string // a part of the report, or "" for a legal change
	}{
		{"no change", nil, ""},
		{"name removed", sources{"planner": port + "func Open(Port)"}, "planner.Max: removed"},
		{"constant changed", sources{"planner": port + "func Open(Port); const Max = 2"}, "planner.Max: value changed"},
		{"package removed", sources{"empty": ""}, "empty: removed"},

		{"alias into a new package", alias("ports", port), ""},
		{"alias into an internal package", alias("internal/ports", port), ""},
		{"alias gains a method", alias("internal/ports", port+"func (Port) Close()"), ""},
		{"alias loses a field", alias("ports", "type Port struct{}; func (Port) Valid() bool"), "Port.Number: removed"},
		{"alias loses a method", alias("internal/ports", "type Port struct{ Number int }"), "Valid: removed"},
		{"alias changes a field", alias("internal/ports", strings.Replace(port, "int", "string", 1)), "Port.Number: changed"},
		{"alias merges released types", alias("compile", port), "is now the same type as"},
		{"type moves without an alias", sources{"planner": `import "./ports"; func Open(ports.Port); const Max = 1`, "ports": port},
			"planner.Port: removed"},
		{"signature takes a look-alike", sources{"planner": `import "./compile"; func Open(compile.Port); const Max = 1; ` + port},
			"planner.Open: changed"},

		{"internal package moves", move("", ""), ""},
		{"moved type gains a field", move("Count int", "Count, Total int"), ""},
		{"moved type loses a private field", move("private int", ""), ""},
		{"moved package loses unreachable names", move("func Helper(); type Unused int", ""), ""},
		{"moved type loses a method", move("func (Log) Len() int;", ""), "Len: removed"},
		{"moved type changes a method", move("Len() int", "Len() uint"), "Len: changed"},
		{"moved type needs a pointer", move("(Log)", "(*Log)"), "Len: removed"},
		{"reached type loses a field", move("Count int", ""), "Change.Count: removed"},
		{"reached type changes a field", move("Count int", "Count string"), "Change.Count: changed"},
		{"reached type loses a method", move("func (*Change) Undo();", ""), "Undo: removed"},
		{"internal type loses a field in place", edit("Count int", ""), "Change.Count: removed"},
		{"internal type loses a method in place", edit("func (Log) Len() int;", ""), "Len: removed"},
		{"internal type splits in two", sources{
			"api":            `import "./internal/other"; ` + strings.Replace(api, "history.Entry", "other.Entry", 1),
			"internal/other": history,
		}, "changed from"},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := maps.Clone(released)
			maps.Copy(now, c.changed)

			report := strings.Join(breakingChanges(t, released.export(t), now.export(t)), "\n")
			if (report == "") != (c.want == "") || !strings.Contains(report, c.want) {
				t.Errorf("got %q, want %q", report, c.want)
			}
		})
	}
}
