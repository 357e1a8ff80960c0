package source

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/fsnotify/fsnotify"
)

// steppedWatcher returns a watcher that has accepted its tree, and that the test drives in the place of Run.
func steppedWatcher(t *testing.T, root string) *Watcher {
	w := New(Options{Root: root, Quiet: time.Hour, Rescan: time.Hour, Log: slog.New(slog.DiscardHandler)})
	t.Cleanup(w.stopWatching)
	declareComplete(w)
	return w
}

// declareComplete does what Run does for ReadNow, including the later read of all files. It returns the tree of the first read.
func declareComplete(w *Watcher) Tree {
	w.ReadNow()
	w.readComplete((<-w.readNow).at)
	tree := w.Latest().Tree

	w.scanAndPublish()
	for path, c := range w.reader.cache { // as if the later read had come after the files' racy time
		c.racy = false
		w.reader.cache[path] = c
	}
	return tree
}

// notice gives the watcher the event for a write.
func notice(w *Watcher, name string) {
	w.event(fsnotify.Event{Name: filepath.Join(w.last.resolved, name), Op: fsnotify.Write})
}

func TestChangeLooksAtEachFileOnce(t *testing.T) {
	t.Parallel()
	for _, count := range []int{30, 300} {
		root := t.TempDir()
		for i := range count {
			write(t, "a: 1\n", root, fmt.Sprint(i, ".yaml"))
		}
		w := steppedWatcher(t, root)
		known := w.listings[w.last.rootID]
		known.reads = 0

		write(t, "a: 2\n", root, "7.yaml")
		notice(w, "7.yaml")
		w.scanAndPublish()
		w.ReadNow()
		w.readComplete((<-w.readNow).at)

		if got := contents(w.Latest().Tree)["7.yaml"]; got != "a: 2\n" || known.reads != count+1 {
			t.Errorf("among %d files: the changed one has %q, after %d stamps", count, got, known.reads)
		}
	}
}

func TestReadNowEqualsRead(t *testing.T) {
	t.Parallel()
	root, outside := t.TempDir(), t.TempDir()
	write(t, "a: 0\n", root, "kept.yaml")
	write(t, "a: 0\n", outside, "other-name")
	must(t, os.Link(filepath.Join(outside, "other-name"), filepath.Join(root, "linked.yaml")))
	w := steppedWatcher(t, root)

	r := rand.New(rand.NewPCG(1, 2))
	folder := func() string { return filepath.Join(root, []string{".", "x", "y", "x/z"}[r.IntN(4)]) }
	file := func() string { return filepath.Join(folder(), fmt.Sprint(r.IntN(3), ".yaml")) }
	for step := range 60 {
		for range 1 + r.IntN(4) {
			content := fmt.Sprintln("a:", r.Int())
			switch r.IntN(8) { // the source of a removal or a rename need not exist
			case 0:
				_ = os.Remove(file())
			case 1:
				_ = os.Rename(file(), file())
			case 2:
				_ = os.Rename(filepath.Join(root, "x"), filepath.Join(root, "y"))
			case 3:
				write(t, content, outside, "other-name")
			default:
				write(t, content, file())
			}
		}

		got := declareComplete(w)
		want, err := Read(root)
		must(t, err)
		if !maps.Equal(contents(got), contents(want)) {
			t.Fatalf("step %d: the watcher has %v, but the directory has %v", step, contents(got), contents(want))
		}
	}
}

// TestWriteWithoutAnEvent writes one file of a change through a new hard link, which inotify does not report.
func TestWriteWithoutAnEvent(t *testing.T) {
	t.Parallel()
	for name, accept := range map[string]func(*Watcher) Tree{
		"declared complete": declareComplete,
		"after the quiet period": func(w *Watcher) Tree {
			w.debouncer.quiet = time.Millisecond
			until(t, "the new tree", func() bool {
				w.scanAndPublish()
				return contents(w.Latest().Tree)["b.yaml"] == "b: 2\n"
			})
			return w.Latest().Tree
		},
	} {
		root, outside := t.TempDir(), t.TempDir()
		write(t, "a: 1\n", root, "a.yaml")
		write(t, "b: 1\n", root, "b.yaml")
		w := steppedWatcher(t, root)

		must(t, os.Link(filepath.Join(root, "a.yaml"), filepath.Join(outside, "other-name")))
		write(t, "a: 2\n", outside, "other-name")
		write(t, "b: 2\n", root, "b.yaml")
		notice(w, "b.yaml")

		if got := contents(accept(w)); got["a.yaml"] != "a: 2\n" || got["b.yaml"] != "b: 2\n" {
			t.Errorf("%s: the tree is %v", name, got)
		}
	}
}
