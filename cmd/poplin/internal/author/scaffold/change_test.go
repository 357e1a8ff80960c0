//gate:norace The package has no goroutines.

package scaffold

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestChangeKeepsLinks(t *testing.T) {
	top := t.TempDir()
	dir := filepath.Join(top, "staging")
	err := errors.Join(os.Mkdir(dir, 0o755),
		os.WriteFile(filepath.Join(dir, "own"), []byte("a\n"), 0o644), os.Symlink("own", filepath.Join(dir, "inner")),
		os.WriteFile(filepath.Join(top, "common"), []byte("a\n"), 0o644), os.Symlink("../common", filepath.Join(dir, "shared")))
	if err != nil {
		t.Fatal(err)
	}

	c := &Change{Dir: dir}
	if err := errors.Join(c.addLines("inner", "b"), c.Write(t.Context(), io.Discard, func() error { return nil })); err != nil {
		t.Fatal(err)
	}
	content, _ := os.ReadFile(filepath.Join(dir, "own"))
	if target, _ := os.Readlink(filepath.Join(dir, "inner")); target != "own" || string(content) != "a\nb\n" {
		t.Errorf("the link leads to %q, and its former target has %q", target, content)
	}

	if err := c.addLines("shared", "b"); err == nil || !strings.Contains(err.Error(), "other environments may share the file") {
		t.Errorf("a change of a shared file: %v", err)
	}
}
