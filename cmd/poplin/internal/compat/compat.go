// Package compat tests this build against what each release has saved in testdata/VERSION.
// Only tests import it. The fixtures of a release are written once, with
//
//	POPLIN_SAVE_RELEASE=VERSION go test -count=1 -run Compatible ./cmd/poplin/...
//
// and are never updated: a failure means that the change breaks a user. See
// docs/reference/compatibility.md.
package compat

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Root returns the directory of the module.
func Root(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}

	t.Fatalf("no go.mod above the working directory: %v", err)
	return ""
}

// Fixtures returns the paths of the fixture with this name, for all releases.
func Fixtures(t testing.TB, name string) []string {
	t.Helper()
	paths, err := filepath.Glob(fixturePath(t, "*", name))
	if len(paths) == 0 {
		t.Fatalf("no release has the fixture %s: %v", name, err)
	}
	return paths
}

func fixturePath(t testing.TB, release, name string) string {
	return filepath.Join(Root(t), "cmd/poplin/internal/compat/testdata", release, name)
}

// Each runs check with the content of each release's fixture. While a release is saved,
// it first writes the result of current as that release's fixture.
func Each(t *testing.T, name string, current func() []byte, check func(t *testing.T, saved []byte)) {
	t.Helper()
	if release := os.Getenv("POPLIN_SAVE_RELEASE"); release != "" {
		save(t, fixturePath(t, release, name), current())
	}

	for _, path := range Fixtures(t, name) {
		t.Run(filepath.Base(filepath.Dir(path)), func(t *testing.T) {
			saved, err := os.ReadFile(path)
			if len(saved) == 0 {
				t.Fatalf("%s is empty: %v", path, err)
			}
			check(t, saved)
		})
	}
}

func save(t *testing.T, path string, content []byte) {
	if _, err := os.Stat(path); err == nil {
		t.Fatalf("%s exists: the fixtures of a release never change", path)
	}

	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o644); err != nil {
		t.Fatal(err)
	}
}

// Keeps checks that lines, which describe an interface of this build, include those of
// every release.
func Keeps(t *testing.T, name string, lines []string) {
	t.Helper()
	lines = slices.Compact(slices.Sorted(slices.Values(lines)))
	current := func() []byte { return []byte(strings.Join(lines, "\n") + "\n") }

	Each(t, name, current, func(t *testing.T, saved []byte) {
		for line := range strings.Lines(string(saved)) {
			if _, found := slices.BinarySearch(lines, strings.TrimSuffix(line, "\n")); !found {
				t.Errorf("removed or changed since this release: %s", line)
			}
		}
	})
}
