package source

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// doublingTree returns a root with the folders d00, d01 and so on. Each has two links to the next one, and the last one has a.yaml.
func doublingTree(t *testing.T, levels int) (root, last string) {
	root = t.TempDir()
	for i := range levels {
		last = filepath.Join(root, fmt.Sprintf("d%02d", i))
		must(t, os.Mkdir(last, 0o755))

		if next := fmt.Sprintf("../d%02d", i+1); i+1 < levels {
			must(t, errors.Join(os.Symlink(next, filepath.Join(last, "a")), os.Symlink(next, filepath.Join(last, "b"))))
		}
	}

	write(t, "a: 1", last, "a.yaml")
	return root, last
}

// TestRepeatedFoldersAreCountedFirst checks that the refusal of too many repeats visits none of them.
func TestRepeatedFoldersAreCountedFirst(t *testing.T) {
	for _, test := range []struct{ levels, otherFiles int }{{18, 0}, {36, 0}, {12, 100}} {
		root, last := doublingTree(t, test.levels)
		for i := range test.otherFiles {
			write(t, "", last, fmt.Sprint(i, ".txt"))
		}

		s := scanRoot(root)
		if !errors.Is(s.err, ErrRefused) || !strings.Contains(s.err.Error(), "link to fewer or smaller folders") {
			t.Errorf("%+v: %v", test, s.err)
		}
		if len(s.entries) > 10*test.levels {
			t.Errorf("%+v: the walk has recorded %d entries", test, len(s.entries))
		}
	}
}

func TestRepeatedFoldersAreRead(t *testing.T) {
	root, _ := doublingTree(t, 3)
	write(t, "d00/b/a\n", root, ignoreFile)

	tree, err := Read(root)
	must(t, err)

	var paths []string
	for _, f := range tree.Files {
		paths = append(paths, filepath.Dir(f.Path))
	}
	if got, want := strings.Join(paths, " "), "d00/a/a d00/a/b d00/b/b d01/a d01/b d02"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
