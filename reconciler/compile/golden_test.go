//gate:norace The package has no goroutines.

package compile

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

var update = flag.Bool("update", false, "rewrite the outputs in testdata")

// scenario is a file in testdata. It has documents (*.yaml) and the optional sections
// "view" and "host", which form_test.go describes. Its outputs are "desired", "problems"
// and, if the file has that section, "files".
//
// A scenario with files in "before/" is a change. These replace the files of the same name
// in the previous state; an empty document did not exist there. "missing" lists objects
// that another program removed from the host. A change has the additional output "plan".
type scenario struct {
	name    string
	archive *txtar.Archive
	files   map[string]string
}

func loadScenarios(t testing.TB) []scenario {
	paths, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	var out []scenario
	for _, path := range paths {
		archive, err := txtar.ParseFile(path)
		if err != nil {
			t.Fatal(err)
		}
		s := scenario{name: strings.TrimSuffix(filepath.Base(path), ".txtar"), archive: archive, files: map[string]string{}}
		for _, f := range archive.Files {
			s.files[f.Name] = string(f.Data)
		}
		out = append(out, s)
	}
	return out
}

// input returns the compiler's input after the change, or before it.
func (s scenario) input(t testing.TB, before bool) Input {
	t.Helper()
	files := map[string]string{"host": defaultHost}
	for name, text := range s.files {
		if !strings.Contains(name, "/") {
			files[name] = text
		}
	}
	revision := "r2"
	if before {
		revision = "r1"
		for name, text := range s.files {
			if base, ok := strings.CutPrefix(name, "before/"); ok {
				files[base] = text
			}
		}
	}
	in := Input{Config: parseDocuments(t, files), Host: parseHost(t, files["host"]), Revision: revision}
	v := parseView(t, files["view"])
	for _, s := range in.Config.Subnets {
		if s.Node == in.Host.Node {
			v.claims = append(v.claims, s.CIDRs...)
		}
	}
	subnets := OwnSubnets(in.Config, in.Host.Node, slices.Concat(v.claims, v.lost))
	in.Host.PodAddresses, _ = Assign(in.Config, in.Host.Node, subnets, v.before, nil)
	in.View = view.View{
		Self:  view.Self{Name: in.Host.Node, Subnets: v.claims, Lost: v.lost, Former: v.former, Conditions: view.Conditions{Paused: v.paused}},
		Peers: v.peers,
	}
	for _, name := range slices.SortedFunc(maps.Keys(in.Host.PodAddresses), schema.Name.Compare) {
		in.View.Self.Pods = append(in.View.Self.Pods, record.Pod{
			Namespace: name.Namespace, Name: name.Name, Addresses: in.Host.PodAddresses[name], Ready: !v.notReady[name],
		})
	}
	return in
}

func parseDocuments(t testing.TB, files map[string]string) *schema.Config {
	t.Helper()
	return parserOf(t)(files)
}

// parserOf returns a function that parses documents with one parser, which caches results.
func parserOf(t testing.TB) func(files map[string]string) *schema.Config {
	parser := parser.New()
	return func(files map[string]string) *schema.Config {
		t.Helper()
		var list []schema.File
		for name, text := range files {
			if strings.HasSuffix(name, ".yaml") && text != "" {
				list = append(list, schema.File{Path: name, Content: []byte(text)})
			}
		}
		config, diagnostics := parser.Parse(list)
		if config == nil {
			t.Fatalf("documents: %+v", diagnostics)
		}
		return config
	}
}

// isChange reports whether the scenario has a previous state.
func (s scenario) isChange() bool {
	return slices.ContainsFunc(s.archive.Files, func(f txtar.File) bool {
		return strings.HasPrefix(f.Name, "before/") || f.Name == "missing"
	})
}

// observed returns the state of the host before the change.
func (s scenario) observed(t testing.TB, desired reconciler.State) reconciler.State {
	missing := strings.Split(strings.TrimSpace(s.files["missing"]), "\n")
	found := map[string]bool{"": s.files["missing"] == ""}
	kept := desired.Only(func(o reconciler.Object) bool {
		found[o.String()] = true
		return !slices.Contains(missing, o.String())
	})
	for _, line := range missing {
		if !found[line] {
			t.Errorf("%q is listed as missing, but the previous state does not have it", line)
		}
	}
	return kept
}

func TestGolden(t *testing.T) {
	for _, s := range loadScenarios(t) {
		t.Run(s.name, func(t *testing.T) {
			outputs := s.run(t)
			if *update {
				s.write(t, outputs)
				return
			}
			for _, name := range []string{"desired", "problems", "plan", "files"} {
				if diff := cmp.Diff(s.files[name], outputs[name]); diff != "" {
					t.Errorf("%s (-file +now; -update rewrites):\n%s", name, diff)
				}
			}
		})
	}
}

func (s scenario) run(t *testing.T) map[string]string {
	compiler := New()
	var was Result
	if s.isChange() {
		was = compiler.Compile(s.input(t, true))
	}
	now := compiler.Compile(s.input(t, false))
	if err := now.State.Check(); err != nil {
		t.Error(err)
	}
	out := map[string]string{"desired": formatState(now.State)}
	for _, p := range now.Problems {
		out["problems"] += fmt.Sprintf("%s %s (%s)\n  %s\n  %s\n", p.Severity(), p.Code, p.Subject, p.What, p.Remedy)
	}
	if _, asked := s.files["files"]; asked {
		out["files"] = formatFiles(now.State)
	}
	if s.isChange() {
		plan := reconciler.Diff(s.observed(t, was.State), now.State)
		plan = reconciler.Attribute(plan, was.State, now.State, reconciler.CauseConfig, false)
		for _, op := range plan {
			out["plan"] += fmt.Sprintf("%-10s %-20s %s\n", op.Cause, op.Origin, op)
		}
		if len(plan) == 0 {
			out["plan"] = "nothing\n"
		}
	}
	return out
}

// formatState formats each group with its origin, followed by its objects.
func formatState(s reconciler.State) string {
	var b strings.Builder
	for g := range s.Groups() {
		fmt.Fprintf(&b, "%s  (%s)\n", g.Name, g.Origin)
		for _, o := range g.Objects {
			fmt.Fprintf(&b, "  %s\n", o)
		}
	}
	return b.String()
}

// formatFiles formats the contents of all files in a state.
func formatFiles(s reconciler.State) string {
	var b strings.Builder
	for g := range s.Groups() {
		for _, o := range g.Objects {
			if f, ok := o.(object.File); ok {
				fmt.Fprintf(&b, "== %s\n%s", f.Path, f.Content)
			}
		}
	}
	return b.String()
}

// write replaces the outputs in the scenario's file.
func (s scenario) write(t *testing.T, outputs map[string]string) {
	s.archive.Files = slices.DeleteFunc(s.archive.Files, func(f txtar.File) bool {
		return f.Name == "desired" || f.Name == "problems" || f.Name == "plan" || f.Name == "files"
	})
	for _, name := range []string{"plan", "problems", "desired", "files"} {
		if outputs[name] != "" {
			s.archive.Files = append(s.archive.Files, txtar.File{Name: name, Data: []byte(outputs[name])})
		}
	}
	if err := os.WriteFile(filepath.Join("testdata", s.name+".txtar"), txtar.Format(s.archive), 0o644); err != nil {
		t.Fatal(err)
	}
}
