package compat

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"

	"github.com/poplin-net/poplin/overlay/durable"
)

const module = "github.com/poplin-net/poplin"

var loadOnce = sync.OnceValues(func() ([]*packages.Package, error) {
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

func TestCompatibleGoAPI(t *testing.T) {
	now := &apidiff.Module{Path: module}
	for _, p := range load(t) {
		if p.Name != "main" && len(p.GoFiles) > 0 && !strings.Contains(p.PkgPath, "/internal/") {
			now.Packages = append(now.Packages, p.Types)
		}
	}

	current := func() []byte {
		var out bytes.Buffer
		compressed := gzip.NewWriter(&out)
		must(t, gcexportdata.WriteBundle(compressed, token.NewFileSet(), now.Packages)) // without the paths of files
		must(t, compressed.Close())
		return out.Bytes()
	}

	Each(t, "go-api.gz", current, func(t *testing.T, saved []byte) {
		bundle, err := gzip.NewReader(bytes.NewReader(saved))
		must(t, err)
		released, err := gcexportdata.ReadBundle(bundle, token.NewFileSet(), map[string]*types.Package{})
		must(t, err)

		followAliases(released, now.Packages)
		for _, change := range apidiff.ModuleChanges(&apidiff.Module{Path: module, Packages: released}, now).Changes {
			if !change.Compatible {
				t.Error(change.Message)
			}
		}
	})
}

// followAliases moves a released type to the package that has it now, if an alias keeps its
// old name. apidiff takes such a move for a new type. It now compares the fields and methods.
func followAliases(released, now []*types.Package) {
	byPath := map[string]*types.Package{}
	for _, p := range released {
		byPath[p.Path()] = p
	}

	for _, p := range now {
		for _, name := range p.Scope().Names() {
			moved, isNamed := types.Unalias(p.Scope().Lookup(name).Type()).(*types.Named)
			if !isNamed || moved.Obj().Name() != name || moved.Obj().Pkg() == p || byPath[p.Path()] == nil {
				continue
			}

			old, isType := byPath[p.Path()].Scope().Lookup(name).(*types.TypeName)
			if home := byPath[moved.Obj().Pkg().Path()]; isType && !old.IsAlias() && home != nil {
				*old = *types.NewTypeName(token.NoPos, home, name, old.Type())
				home.Scope().Insert(old)
			}
		}
	}
}

// jsonTypes are the types of the commands' output, of the socket and of gossip, by their names in the fixture.
var jsonTypes = map[string]string{
	"version": "cmd/poplin.build", "validate": "cmd/poplin.validation", "netavark": "cmd/poplin/plugin.status",
	"status": "cmd/poplin/api.Status", "plan": "cmd/poplin/api.Plan", "state": "cmd/poplin/api.State",
	"explain-service": "cmd/poplin/api.ServiceExplanation", "explain-packet": "cmd/poplin/api.PacketExplanation",
	"env": "cmd/poplin/api.Environment", "tree": "cmd/poplin/api.Tree", "error": "cmd/poplin/api.failure",
	"container": "cmd/poplin/api.Container", "container-network": "cmd/poplin/api.ContainerNetwork",
	"policies":     "cmd/poplin/api.Policies",
	"history":      "cmd/poplin/api.History",
	"pods":         "cmd/poplin/api.Pods",
	"services":     "cmd/poplin/api.Services",
	"state-group":  "reconciler/object.encodedGroup",
	"gossip-delta": "overlay/record.Delta", "gossip-request": "overlay/record.Request", "gossip-records": "overlay/record.Records",
	"gossip-proposal": "overlay/record.Proposal", "gossip-ack": "overlay/record.Ack", "gossip-summary": "overlay/record.Summary",
	"gossip-metadata": "overlay/record.Metadata",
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

	Keeps(t, "json-keys.txt", keys)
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
			if !ok || len(call.Args) != 3 {
				continue
			}
			f, name := typeutil.StaticCallee(p.TypesInfo, call), p.TypesInfo.Types[call.Args[1]].Value
			if f != nil && name != nil && f.Pkg().Path() == module+"/overlay/durable" {
				keys = append(keys, jsonKeys(constant.StringVal(name)+":", p.TypesInfo.TypeOf(call.Args[2]))...)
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
