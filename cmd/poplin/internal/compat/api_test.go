package compat

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"go/constant"
	"go/token"
	"go/types"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
)

func TestCompatibleGoAPI(t *testing.T) {
	var all []*types.Package
	for _, p := range load(t) {
		if len(p.GoFiles) > 0 {
			all = append(all, p.Types)
		}
	}
	now := exportAPI(t, all)

	Each(t, "go-api.gz", func() []byte { return now }, func(t *testing.T, saved []byte) {
		for _, change := range breakingChanges(t, saved, now) {
			t.Error(change)
		}
	})
}

// exportAPI encodes the packages that other modules can import. The result includes the
// types of other packages that their declarations reach.
func exportAPI(t *testing.T, all []*types.Package) []byte {
	var public []*types.Package
	for _, p := range all {
		if p.Name() != "main" && !strings.Contains(p.Path()+"/", "/internal/") {
			public = append(public, p)
		}
	}

	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	must(t, gcexportdata.WriteBundle(compressed, token.NewFileSet(), public)) // without the paths of files
	must(t, compressed.Close())
	return out.Bytes()
}

// breakingChanges compares two results of exportAPI.
func breakingChanges(t *testing.T, released, now []byte) []string {
	before, after := importAsOnePackage(t, released), importAsOnePackage(t, now)

	messages := mergedTypes(before.Scope(), after.Scope())
	for _, change := range apidiff.Changes(before, after).Changes {
		if !change.Compatible {
			messages = append(messages, change.Message)
		}
	}

	for i := range messages {
		messages[i] = strings.ReplaceAll(messages[i], exportedPrefix, "")
	}
	return messages
}

// exportedPrefix starts each name in the result of importAsOnePackage, because apidiff skips lower-case names.
const exportedPrefix = "API:"

// importAsOnePackage decodes a result of exportAPI into one package, with names such as "API:schema.Pod".
//
// Within a package, apidiff matches types by where they are used, and compares their fields and methods.
// Across packages it only compares their import paths and names. It would then refuse a type that has
// moved, and overlook a field that an internal type has lost.
func importAsOnePackage(t *testing.T, exported []byte) *types.Package {
	bundle, err := gzip.NewReader(bytes.NewReader(exported))
	must(t, err)
	reached := map[string]*types.Package{}
	public, err := gcexportdata.ReadBundle(bundle, token.NewFileSet(), reached)
	must(t, err)

	one := types.NewPackage("", "")
	prefix := func(p *types.Package) string { return exportedPrefix + strings.TrimPrefix(p.Path(), module+"/") }

	// Only the exported names of public packages are in the scope, so only they must stay.
	for _, p := range public {
		one.Scope().Insert(types.NewConst(token.NoPos, one, prefix(p), types.Typ[types.String], constant.MakeString("package")))
		for _, name := range p.Scope().Names() {
			if o := p.Scope().Lookup(name); o.Exported() {
				one.Scope().Insert(redeclare(o, one, prefix(p)+"."+name))
			}
		}
	}

	// All types of the module belong to the package. go/types has no setter for that, so overwrite their names.
	for path, p := range reached {
		if !strings.HasPrefix(path, module+"/") {
			continue
		}
		for _, name := range p.Scope().Names() {
			if o, isType := p.Scope().Lookup(name).(*types.TypeName); isType {
				*o = *types.NewTypeName(token.NoPos, one, prefix(p)+"."+name, o.Type())
			}
		}
	}
	return one
}

// redeclare returns a copy of a package-level object with another package and name.
func redeclare(o types.Object, p *types.Package, name string) types.Object {
	switch o := o.(type) {
	case *types.Const:
		return types.NewConst(token.NoPos, p, name, o.Type(), o.Val())
	case *types.Func:
		return types.NewFunc(token.NoPos, p, name, o.Signature())
	case *types.TypeName:
		return types.NewTypeName(token.NoPos, p, name, o.Type())
	default:
		return types.NewVar(token.NoPos, p, name, o.Type())
	}
}

// mergedTypes reports released types that have become aliases of each other. apidiff accepts
// that, but a type switch with both cases no longer compiles.
func mergedTypes(before, after *types.Scope) (messages []string) {
	firstName := map[types.Type]string{}
	for _, name := range before.Names() {
		now, isType := after.Lookup(name).(*types.TypeName)
		if !isType {
			continue
		}

		target := types.Unalias(now.Type())
		first, found := firstName[target]
		switch {
		case !found:
			firstName[target] = name
		case !types.Identical(before.Lookup(first).Type(), before.Lookup(name).Type()):
			messages = append(messages, fmt.Sprintf("%s: is now the same type as %s", name, first))
		}
	}
	return messages
}
