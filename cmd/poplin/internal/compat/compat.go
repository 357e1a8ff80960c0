// Package compat tests the promises of docs/reference/compatibility.md. Only tests import it.
//
// testdata has the stored state of every release and format, which never changes. It also describes the interfaces of
// the releases from record.PreviousRelease on: what their manuals show, and what their programs exchange with ours during an
// upgrade. Those fixtures have neither Go names nor defaults. They are written with
//
//	POPLIN_SAVE_RELEASE=VERSION go test -count=1 -run Compatible ./cmd/poplin/...
package compat

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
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

// Fixtures returns the paths of the fixture with this name, for all releases and formats.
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

// Released returns a fixture of each release that has it, by the release's version. The previous release must be one of them.
// With POPLIN_SAVE_RELEASE, it first saves the result of current for that version.
func Released(t *testing.T, name string, current func() []byte) map[string][]byte {
	t.Helper()
	if release := os.Getenv("POPLIN_SAVE_RELEASE"); release != "" {
		save(t, fixturePath(t, release, name), current())
	}

	fixtures := map[string][]byte{}
	for _, path := range append(Fixtures(t, name), fixturePath(t, record.PreviousRelease, name)) {
		saved, err := os.ReadFile(path)
		if len(saved) == 0 {
			t.Fatalf("%s is empty: %v", path, err)
		}
		fixtures[filepath.Base(filepath.Dir(path))] = saved
	}
	return fixtures
}

func save(t *testing.T, path string, content []byte) {
	if _, err := os.Stat(path); err == nil {
		t.Fatalf("%s exists: a fixture is saved only once", path)
	}

	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o644); err != nil {
		t.Fatal(err)
	}
}

// Keeps checks that lines, which describe an interface of this build, include those of the releases.
func Keeps(t *testing.T, name string, lines []string) {
	t.Helper()
	lines = slices.Compact(slices.Sorted(slices.Values(lines)))
	current := func() []byte { return []byte(strings.Join(lines, "\n") + "\n") }

	for release, fixture := range Released(t, name, current) {
		var missing []string
		for line := range strings.Lines(string(fixture)) {
			if _, found := slices.BinarySearch(lines, strings.TrimSuffix(line, "\n")); !found {
				missing = append(missing, line)
			}
		}

		if len(missing) > 0 {
			t.Errorf("removed or changed since %s:\n%sIf users gain by that, delete these lines from %s, and add the step to CHANGELOG.md.",
				release, strings.Join(missing, ""), name)
		}
	}
}
