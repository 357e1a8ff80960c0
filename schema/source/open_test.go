package source

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/schema"
)

// openToWrite opens a file until the test ends.
func openToWrite(t *testing.T, root, name string, flags int) *os.File {
	f, err := os.OpenFile(filepath.Join(root, name), os.O_CREATE|os.O_WRONLY|flags, 0o644)
	must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// saved gives a watcher the revision that a daemon has restored.
func saved(version files) func(*Watcher) {
	return func(w *Watcher) {
		var restored []schema.File
		for _, name := range slices.Sorted(maps.Keys(version)) {
			restored = append(restored, schema.File{Path: name, Content: []byte(version[name])})
		}
		w.Share(restored)
	}
}

func TestOpenDocumentKeepsTheOldTree(t *testing.T) {
	needLinux(t)
	t.Parallel()
	for name, c := range map[string]struct{ file, first, rest string }{
		"half":      {"closed.yaml", "policy:", " 2\n"},
		"truncated": {"closed.yaml", "", "policy: 2\n"},
		"new":       {"new.yaml", "", "policy: 2\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			put(t, root, beforeRename)
			o := Options{Root: root, Wait: testQuiet, Rescan: time.Hour}
			running := follow(t, o)
			waitForFiles(t, running, beforeRename)

			f := openToWrite(t, root, c.file, os.O_TRUNC)
			_, err := f.WriteString(c.first)
			must(t, err)

			problem := c.file + " is open for writing"
			running.ReadNow()
			waitForProblem(t, running, problem)
			started := follow(t, o, saved(beforeRename))
			waitForState(t, started, StateUnstable, problem, nil)

			_, err = f.WriteString(c.rest)
			must(t, err)
			must(t, f.Close())

			want := maps.Clone(beforeRename)
			want[c.file] = "policy: 2\n"
			waitForFiles(t, running, want)
			waitForFiles(t, started, want)
		})
	}
}

func TestClosingAloneEndsTheWait(t *testing.T) {
	needLinux(t)
	t.Parallel()
	root := t.TempDir()
	put(t, root, beforeRename)
	f := openToWrite(t, root, "a.yaml", 0)

	w := follow(t, Options{Root: root, Wait: testQuiet, Rescan: time.Hour})
	waitForState(t, w, StateUnstable, "a.yaml is open for writing", nil)
	_, err := Read(root) // validate does not wait
	must(t, err)

	must(t, f.Close())
	waitForFiles(t, w, beforeRename)
}

func TestUnchangedOpenDocumentDelaysNothing(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	put(t, root, beforeRename)
	openToWrite(t, root, "a.yaml", 0)
	openToWrite(t, root, "log.txt", 0)

	w := follow(t, Options{Root: root}, saved(beforeRename))
	waitForFiles(t, w, beforeRename)

	write(t, "policy: 2\n", root, "closed.yaml")
	w.Reload()
	waitForFiles(t, w, files{"a.yaml": "a: 1\n", "closed.yaml": "policy: 2\n"})
}
