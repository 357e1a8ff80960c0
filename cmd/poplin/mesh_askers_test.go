package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// meshAskers are the packages that may read Overlay.Mesh. Others ask schema for the fact that they need,
// such as Cluster.InnerRanges, so that they cannot forget the mesh.
var meshAskers = []string{
	"cmd/poplin/internal/subjects/mesh",
	"cmd/poplin/internal/subjects/mesh/rules",
	"cmd/internal/lab",
	"cmd/poplin/internal/plan",
	"cmd/poplin/internal/round",
	"reconciler/compile",
	"schema",
	"schema/parser",
}

func TestFewPackagesAskForTheMesh(t *testing.T) {
	selector := regexp.MustCompile(`\.Mesh\b`)

	for _, p := range listPackages(t) {
		asks := slices.ContainsFunc(p.GoFiles, func(name string) bool {
			source, err := os.ReadFile(filepath.Join(p.Dir, name))
			must(t, err)
			return selector.Match(bytes.ReplaceAll(source, []byte("mesh.Mesh"), nil)) // that is a type
		})

		if isListed := slices.Contains(meshAskers, p.name()); asks != isListed {
			t.Errorf("%s: reads Overlay.Mesh: %t, is in meshAskers: %t", p.name(), asks, isListed)
		}
	}
}
