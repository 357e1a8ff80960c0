//gate:norace The package has no goroutines.

package compat

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"os"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
)

const module = "github.com/poplin-net/poplin"

var loadOnce = sync.OnceValues(func() ([]*packages.Package, error) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the syntax and the types stay in memory, so collections find little

	return packages.Load(&packages.Config{Mode: packages.LoadSyntax}, module+"/...")
})

// load returns the packages of the module with their types, including the unexported ones.
func load(t *testing.T) []*packages.Package {
	all, err := loadOnce()
	if err != nil || packages.PrintErrors(all) > 0 {
		t.Fatalf("cannot load the module: %v", err)
	}
	return all
}

func lookup(t *testing.T, qualified string) types.Object {
	path, name, _ := strings.Cut(qualified, ".")
	for _, p := range load(t) {
		if o := p.Types.Scope().Lookup(name); p.PkgPath == module+"/"+path && o != nil {
			return o
		}
	}
	t.Fatalf("%s does not exist", qualified)
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// jsonTypes are the types of the commands' output, of the sockets, of the files of
// `poplin sync`, the proxy and the notifier, and of gossip, by their names in the fixture.
var jsonTypes = map[string]string{
	"version": "cmd/poplin/internal/cli/cmdutil.Build", "validate": "cmd/poplin/internal/cli/validate.Result",
	"netavark": "cmd/poplin/internal/plugin.status",
	"status":   "cmd/poplin/api.Status", "plan": "cmd/poplin/api.Plan", "state": "cmd/poplin/internal/plan.State",
	"explain-service": "cmd/poplin/api.ServiceExplanation", "explain-packet": "cmd/poplin/api.PacketExplanation",
	"env": "cmd/poplin/api.Environment", "tree": "cmd/poplin/api.Tree", "error": "cmd/poplin/api.failure",
	"container": "cmd/poplin/api.Attachment", "container-network": "cmd/poplin/api.ContainerNetwork",
	"explain-problem": "cmd/poplin/internal/health/problems/manual.Entry",
	"ports":           "cmd/poplin/internal/subjects/firewall/view.Ports",
	"ports-question":  "cmd/poplin/internal/subjects/firewall.question",
	"ports-answer":    "cmd/poplin/internal/subjects/firewall.answer",
	"policies":        "cmd/poplin/api.Policies",
	"routes":          "cmd/poplin/api.Routes",
	"alerts":          "cmd/poplin/api.Alerts",
	"history":         "cmd/poplin/api.History",
	"pods":            "cmd/poplin/api.Pods",
	"services":        "cmd/poplin/api.Services",
	"state-group":     "reconciler/object.encodedGroup",
	"gossip-question": "overlay/record.Question", "gossip-answer": "overlay/record.Answer",
	"survey-question": "cmd/poplin/internal/subjects/policies.surveyQuestion",
	"survey-answer":   "cmd/poplin/internal/subjects/policies.surveyAnswer",
	"gossip-delta":    "overlay/record.Delta", "gossip-request": "overlay/record.Request", "gossip-records": "overlay/record.Records",
	"gossip-proposal": "overlay/record.Proposal", "gossip-ack": "overlay/record.Ack", "gossip-summary": "overlay/record.Summary",
	"gossip-metadata": "overlay/record.Metadata",

	"projects":          "cmd/poplin/api.Projects",
	"projects-question": "cmd/poplin/internal/subjects/projects.question",
	"projects-turn":     "cmd/poplin/internal/subjects/projects.turnAnswer",
	"projects-drain":    "cmd/poplin/internal/subjects/drains.answer",
	"projects-status":   "cmd/poplin/internal/subjects/projects.statusAnswer",
	"routes-question":   "cmd/poplin/internal/subjects/web.surveyQuestion",
	"routes-answer":     "cmd/poplin/internal/subjects/web.surveyAnswer",

	// A laptop exchanges these with hosts, which may have another release.
	"remote-init":         "cmd/poplin/internal/cli/setup.initRequest",
	"remote-enroll":       "cmd/poplin/internal/cli/setup.enrollRequest",
	"remote-host":         "cmd/poplin/internal/author/provision.Host",
	"remote-setup":        "cmd/poplin/internal/cli/setup.setupRequest",
	"remote-setup-answer": "cmd/poplin/internal/cli/setup.SetupAnswer",

	"discovery": "cmd/poplin/internal/subjects/scraping.group",

	"sync-status":   "cmd/internal/syncstate.Status",
	"sync-settings": "cmd/poplin/internal/gitsync.Settings",
	"sync-request":  "cmd/poplin/internal/gitsync.Request",
	"sync-outcome":  "cmd/poplin/internal/gitsync.Outcome",

	"ingress-table":       "cmd/poplin-ingress.savedTable",
	"ingress-report":      "cmd/internal/ingress.Report",
	"ingress-certificate": "cmd/poplin-ingress/internal/certificates.record",
	"notify-settings":     "cmd/poplin-notify.settings",
}

func TestCompatibleJSONKeys(t *testing.T) {
	var keys []string
	for name, qualified := range jsonTypes {
		keys = append(keys, jsonKeys(name, lookup(t, qualified).Type())...)
	}

	// poplin state prints every kind of object.
	object := lookup(t, "reconciler.Object").Type().Underlying().(*types.Interface)
	scope := lookup(t, "reconciler/object.Saved").Parent()
	for _, name := range scope.Names() {
		if o, ok := scope.Lookup(name).(*types.TypeName); ok && types.Implements(o.Type(), object) {
			keys = append(keys, jsonKeys("state-"+name, o.Type())...)
		}
	}

	// The severity of a problem is not a field: MarshalJSON adds it.
	for _, critical := range []bool{false, true} {
		text, err := json.Marshal(record.Problem{Critical: critical})
		must(t, err)
		keys = append(keys, fmt.Sprintf("problem.severity %q if critical is %t", values(t, text)[".severity"], critical))
	}

	Keeps(t, "json-keys.txt", keys)
}

// TestCompatibleProblemCodes checks that the module can still report each problem of the previous release.
// A code that is only declared, or only compared with, does not count.
func TestCompatibleProblemCodes(t *testing.T) {
	codeType := lookup(t, "overlay/record.ProblemCode").Type()
	syncCodeType := lookup(t, "cmd/internal/syncstate.WarningCode").Type() // the daemon passes these on

	var codes []string
	for _, p := range load(t) {
		for _, file := range p.Syntax {
			ast.PreorderStack(file, nil, func(node ast.Node, parents []ast.Node) bool {
				expression, ok := node.(ast.Expr)
				if !ok {
					return true
				}

				code := p.TypesInfo.Types[expression]
				if code.Value == nil || !(types.Identical(code.Type, codeType) || types.Identical(code.Type, syncCodeType)) {
					return true
				}

				if text := constant.StringVal(code.Value); text != "" && !isDeclaredOrCompared(parents) {
					codes = append(codes, text)
				}
				return false
			})
		}
	}

	Keeps(t, "problem-codes.txt", codes)
}

// isDeclaredOrCompared reports whether the expression below parents defines a constant, or is an operand or a case.
func isDeclaredOrCompared(parents []ast.Node) bool {
	switch parents[len(parents)-1].(type) {
	case *ast.BinaryExpr, *ast.CaseClause:
		return true
	case *ast.ValueSpec:
		return parents[len(parents)-2].(*ast.GenDecl).Tok == token.CONST
	}
	return false
}

// jsonKeys lists the paths and JSON types of the values in a type. A key that is never omitted has a second line.
func jsonKeys(path string, t types.Type) (keys []string) {
	if method, _, _ := types.LookupFieldOrMethod(t, true, nil, "MarshalText"); method != nil {
		return []string{path + " string"}
	}

	switch t := t.Underlying().(type) {
	case *types.Basic:
		if t.Info()&types.IsNumeric != 0 {
			return []string{path + " number"}
		}
		return []string{path + " " + t.Name()}
	case *types.Pointer:
		return jsonKeys(path, t.Elem())
	case *types.Map:
		return jsonKeys(path+".*", t.Elem())
	case *types.Array:
		return jsonKeys(path+"[]", t.Elem())
	case *types.Slice:
		if types.Identical(t.Elem(), types.Typ[types.Byte]) {
			return []string{path + " bytes"}
		}
		return jsonKeys(path+"[]", t.Elem())
	case *types.Struct:
		for i := range t.NumFields() {
			field := t.Field(i)
			name, options, _ := strings.Cut(reflect.StructTag(t.Tag(i)).Get("json"), ",")
			switch key := path + "." + cmp.Or(name, field.Name()); {
			case field.Embedded() && name == "":
				keys = append(keys, jsonKeys(path, field.Type())...)
			case !field.Exported() || name == "-":
			case strings.Contains(options, "string"):
				keys = append(keys, key+" string")
			case options == "":
				keys = append(keys, key+" always")
				fallthrough
			default:
				keys = append(keys, jsonKeys(key, field.Type())...)
			}
		}
		return keys
	}
	return []string{path + " any"}
}

// TestCompatibleStateLayout compares the types of all values that the module saves and loads
// with the layout of the current state version. Unlike other JSON, a state file must not
// even gain a key: after a downgrade, the older release would drop it.
func TestCompatibleStateLayout(t *testing.T) {
	var keys []string
	for _, p := range load(t) {
		for expression := range p.TypesInfo.Types {
			call, ok := expression.(*ast.CallExpr)
			if !ok || len(call.Args) < 2 {
				continue
			}

			args := call.Args[len(call.Args)-2:] // the name and the value, of the functions and of the methods of Spool
			f, name := typeutil.StaticCallee(p.TypesInfo, call), p.TypesInfo.Types[args[0]]
			isName := name.Value != nil && name.Type.String() == module+"/overlay/durable.Name"
			if f != nil && isName && f.Pkg().Path() == module+"/overlay/durable" {
				keys = append(keys, jsonKeys(constant.StringVal(name.Value)+":", p.TypesInfo.TypeOf(args[1]))...)
			}
		}
	}

	for _, name := range durable.Names() {
		found := slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, string(name)+":") })
		if !found && name != durable.WireGuardKey && name != durable.DamagedLedger {
			t.Errorf("found no call that saves %s", name)
		}
	}

	// The records in the ledger are gossip messages, which may gain keys.
	keys = slices.DeleteFunc(keys, func(key string) bool {
		return strings.HasSuffix(key, " always") || strings.HasPrefix(key, "ledger:.records[].") && key != "ledger:.records[].n string"
	})
	slices.Sort(keys)
	got := strings.Join(slices.Compact(keys), "\n") + "\n"

	path := fmt.Sprintf("testdata/state-layout-%s.txt", lookup(t, "overlay/durable.version").(*types.Const).Val())
	want, err := os.ReadFile(path)
	if os.IsNotExist(err) {
		save(t, path, []byte(got))
		t.Fatalf("wrote %s for the new version: commit it", path)
	}
	if diff := gocmp.Diff(strings.Split(string(want), "\n"), strings.Split(got, "\n")); diff != "" {
		t.Errorf("the layout of a state file has changed; it needs a new version and a migration (-saved +now):\n%s", diff)
	}
}
