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

	"golang.org/x/sys/unix"
)

// steppedWatcher returns a watcher that has accepted its tree, and that the test drives in the place of Run.
func steppedWatcher(t *testing.T, root string) *Watcher {
	w := New(Options{Root: root, Quiet: time.Hour, Rescan: time.Hour, Log: slog.New(slog.DiscardHandler)})
	t.Cleanup(w.stopWatching)
	declareComplete(w)
	return w
}

// declareComplete does what Run does for ReadNow, including the later read of all files. It returns the tree of
// the first read, and the number of stamps for which that has asked the kernel.
func declareComplete(w *Watcher) (tree Tree, reads int) {
	for _, l := range w.listings {
		l.reads = 0
	}

	w.ReadNow()
	w.readComplete(<-w.readNow)
	for _, l := range w.listings {
		reads += l.reads
	}

	tree = w.Latest().Tree
	w.scanAndPublish()
	return tree, reads
}

func TestReadNowLooksOnlyAtChangedFiles(t *testing.T) {
	for _, count := range []int{30, 300} {
		root := t.TempDir()
		for i := range count {
			write(t, "a: 1\n", root, fmt.Sprint(i, ".yaml"))
		}
		w := steppedWatcher(t, root)

		// A busy machine may deliver the marker too late, and the watcher then rightly looks at all files.
		version := 1
		until(t, fmt.Sprintf("a change among %d files that needs few stamps", count), func() bool {
			version++
			content := fmt.Sprintln("a:", version)
			write(t, content, root, "7.yaml")

			tree, reads := declareComplete(w)
			if got := contents(tree)["7.yaml"]; got != content {
				t.Fatalf("the changed file has %q, want %q", got, content)
			}
			return reads <= 2
		})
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

		got, _ := declareComplete(w)
		want, err := Read(root)
		must(t, err)
		if !maps.Equal(contents(got), contents(want)) {
			t.Fatalf("step %d: the watcher has %v, but the directory has %v", step, contents(got), contents(want))
		}
	}
}

// TestWriteWithoutAnEvent writes through a mapping, which inotify does not report.
func TestWriteWithoutAnEvent(t *testing.T) {
	t.Parallel()
	for name, accept := range map[string]func(w *Watcher, root string) Tree{
		"declared complete": func(w *Watcher, _ string) Tree {
			tree, _ := declareComplete(w)
			return tree
		},
		"beside a write with an event": func(w *Watcher, root string) Tree {
			write(t, "b: 2\n", root, "b.yaml")
			w.debouncer.quiet = time.Millisecond
			until(t, "the new tree", func() bool {
				w.updateListings()
				w.scanAndPublish()
				return contents(w.Latest().Tree)["b.yaml"] == "b: 2\n"
			})
			return w.Latest().Tree
		},
	} {
		root := t.TempDir()
		write(t, "a: 1\n", root, "a.yaml")
		write(t, "b: 1\n", root, "b.yaml")
		w := steppedWatcher(t, root)

		fd, err := unix.Open(filepath.Join(root, "a.yaml"), unix.O_RDWR|unix.O_CLOEXEC, 0)
		must(t, err)
		mapped, err := unix.Mmap(fd, 0, len("a: 1\n"), unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, err)
		copy(mapped, "a: 2\n")
		must(t, unix.Munmap(mapped))
		must(t, unix.Close(fd))

		if got := contents(accept(w, root))["a.yaml"]; got != "a: 2\n" {
			t.Errorf("%s: the mapped file has %q", name, got)
		}
	}
}
