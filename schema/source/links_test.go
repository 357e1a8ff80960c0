package source

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLinksThatAreNoDocuments(t *testing.T) {
	for target, warnings := range map[string]int{"../gone": 1, "gone": 1, "a.yaml/below": 1, "local": 1, os.DevNull: 0} {
		dir := t.TempDir()
		write(t, "a", dir, "a.yaml")
		must(t, os.Symlink(target, filepath.Join(dir, "local")))

		tree, err := Read(dir)
		if err != nil || len(tree.Files) != 1 || len(tree.Warnings) != warnings {
			t.Errorf("a link to %s: %d files, warnings %v, error %v", target, len(tree.Files), tree.Warnings, err)
		}
	}
}

func TestRefusedLinksHaveARemedy(t *testing.T) {
	for name, target := range map[string]string{"b.yaml": "gone", "outside": "..", "loop": "."} {
		dir := t.TempDir()
		write(t, "a", dir, "a.yaml")
		must(t, os.Symlink(target, filepath.Join(dir, name)))

		if _, err := Read(dir); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), ignoreFile) {
			t.Errorf("%s to %s: %v", name, target, err)
		}

		write(t, name, dir, ignoreFile)
		if _, err := Read(dir); err != nil {
			t.Errorf("%s is ignored: %v", name, err)
		}
	}
}
