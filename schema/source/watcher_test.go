package source

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/fsnotify/fsnotify"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
)

func TestMain(m *testing.M) {
	// The tests mostly wait. A flag on the command line overrides this.
	_ = flag.Set("test.parallel", "10")
	goleak.VerifyTestMain(m)
}

// waitForState waits for a state and checks that the accepted tree was kept.
func waitForState(t *testing.T, w *Watcher, state State, problem string, kept files) {
	t.Helper()
	s := eventually(t, w, string(state)+" "+problem, func(s Snapshot) bool {
		return s.State == state && strings.Contains(s.Problem, problem)
	})
	if got := contents(s.Tree); len(got) != len(kept) || got["a.yaml"] != kept["a.yaml"] {
		t.Errorf("%s: the tree is %v, want the last accepted one, %v", state, got, kept)
	}
}

func TestStates(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	root := filepath.Join(dir, "later", "config")
	w := follow(t, Options{Root: root, Rescan: time.Hour})
	waitForState(t, w, StateMissing, "does not exist", nil)

	must(t, os.MkdirAll(root, 0o755)) // the parent folder was missing, too
	waitForState(t, w, StateEmpty, "no *.yaml", nil)

	v1 := files{"a.yaml": "a: 1\n"}
	write(t, "a: 1\n", root, "a.yaml")
	waitForFiles(t, w, v1)

	must(t, os.RemoveAll(root))
	waitForState(t, w, StateMissing, "does not exist", v1)
	write(t, "a: 1\n", root, "a.yaml")
	waitForFiles(t, w, v1)

	must(t, os.Rename(filepath.Dir(root), filepath.Join(dir, "away")))
	waitForState(t, w, StateMissing, "does not exist", v1)
	must(t, os.Rename(filepath.Join(dir, "away"), filepath.Dir(root)))
	waitForFiles(t, w, v1)

	must(t, os.Remove(filepath.Join(root, "a.yaml")))
	waitForState(t, w, StateEmpty, "no *.yaml", v1)
	must(t, os.RemoveAll(root))
	must(t, os.Symlink("worktrees/1", root))
	waitForState(t, w, StateMissing, "dangling symbolic link", v1)
	write(t, "a: 2\n", dir, "later/worktrees/1/a.yaml")
	waitForFiles(t, w, files{"a.yaml": "a: 2\n"})
}

func TestRefusedAndFixed(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	good := files{"a.yaml": "a: 1\n"}
	write(t, "a: 1\n", root, "a.yaml")
	write(t, "secret\n", filepath.Dir(root), "outside.yaml")
	w := follow(t, Options{Root: root, Rescan: time.Hour})
	waitForFiles(t, w, good)
	bad := filepath.Join(root, "bad.yaml")
	for problem, breakIt := range map[string]func() error{
		"bad.yaml: FIFO": func() error { return syscall.Mkfifo(bad, 0o644) },
		"bad.yaml: symbolic link out of the root, to ../outside.yaml": func() error {
			return os.Symlink("../outside.yaml", bad)
		},
		"bad.yaml: symbolic link to nowhere: no such file": func() error { return os.Symlink("nowhere", bad) },
		"bad.yaml: symbolic link to a folder above it":     func() error { return os.Symlink(".", bad) },
		"bad.yaml: 8388609 bytes, the limit is 8388608": func() error {
			return os.WriteFile(bad, make([]byte, MaxFile+1), 0o644)
		},
	} {
		must(t, breakIt())
		waitForState(t, w, StateRefused, problem, good)
		must(t, os.Remove(bad))
		waitForFiles(t, w, good)
	}
	must(t, syscall.Mkfifo(bad, 0o644))
	waitForState(t, w, StateRefused, "bad.yaml: FIFO", good)
	write(t, "bad.yaml\n", root, ignoreFile)
	waitForFiles(t, w, good)
}

func TestBusyMarkers(t *testing.T) {
	t.Parallel()
	for _, marker := range []string{".git/index.lock", "sub/.~tmp~/x", ".web.yaml.aB3x9Z"} {
		t.Run(marker, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			write(t, "a: 1\n", root, "a.yaml")
			must(t, os.MkdirAll(filepath.Join(root, ".git"), 0o755))
			w := follow(t, Options{Root: root, Wait: 3 * testQuiet})
			waitForFiles(t, w, files{"a.yaml": "a: 1\n"})
			write(t, "", root, marker)
			write(t, "a: 2\n", root, "a.yaml")
			waitForState(t, w, StateUnstable, "a tool is writing", files{"a.yaml": "a: 1\n"})
			must(t, os.RemoveAll(filepath.Join(root, strings.TrimSuffix(marker, "/x"))))
			waitForFiles(t, w, files{"a.yaml": "a: 2\n"})
		})
	}
}

func TestReload(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	write(t, "a: 1\n", root, "a.yaml")
	w := follow(t, Options{Root: root, Rescan: time.Hour}, func(w *Watcher) {
		w.open = func() (notifier, error) { return newSilentNotifier(nil), nil }
	})
	waitForFiles(t, w, files{"a.yaml": "a: 1\n"})
	write(t, "a: 2\n", root, "a.yaml")
	w.Reload()
	waitForFiles(t, w, files{"a.yaml": "a: 2\n"})
}

func TestReadNowSkipsTheQuietPeriod(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	write(t, "a: 1\n", root, "a.yaml")
	w := follow(t, Options{Root: root}, func(w *Watcher) { w.o.Quiet, w.debouncer.quiet = time.Hour, time.Hour })
	w.ReadNow()
	waitForFiles(t, w, files{"a.yaml": "a: 1\n"})

	write(t, "a: 2\n", root, "a.yaml")
	write(t, "b: 1\n", root, "b.yaml")
	w.ReadNow()
	waitForFiles(t, w, files{"a.yaml": "a: 2\n", "b.yaml": "b: 1\n"})
}

// TestWriteAfterReadNow checks the clock from which Linux takes the ctime of the next write.
// A real write would not fail reliably: since Linux 6.13, some get an exact ctime.
func TestWriteAfterReadNow(t *testing.T) {
	t.Parallel()
	w := New(Options{Root: t.TempDir()})

	for range 5 {
		w.ReadNow()
		var now unix.Timespec
		must(t, unix.ClockGettime(fileClock, &now))

		d := debouncer{completeAt: (<-w.readNow).at}
		if d.isDeclaredComplete(&scan{newest: entry{stamp: stamp{ctime: now.Nano()}}}) {
			t.Fatal("a write after ReadNow counts as a part of the complete tree")
		}
	}
}

func TestEqualFilesShareMemory(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	write(t, "a: 1\n", root, "a.yaml")
	write(t, "b: 2\n", root, "b.yaml")
	saved := []schema.File{{Path: "a.yaml", Content: []byte("a: 1\n")}, {Path: "b.yaml", Content: []byte("b: 1\n")}, {Path: "c.yaml"}}

	w := follow(t, Options{Root: root}, func(w *Watcher) { w.Share(saved) })
	tree := waitForFiles(t, w, files{"a.yaml": "a: 1\n", "b.yaml": "b: 2\n"}).Tree
	if &tree.Files[0].Content[0] != &saved[0].Content[0] || tree.Digest != Digest(tree.Files) {
		t.Errorf("a.yaml is in memory twice, or the digest %s is wrong", tree.Digest)
	}
}

// silentNotifier is a notifier without events.
type silentNotifier struct {
	addError error
	events   chan fsnotify.Event
	errors   chan error
}

func newSilentNotifier(addError error) silentNotifier {
	return silentNotifier{addError, make(chan fsnotify.Event), make(chan error)}
}

func (d silentNotifier) Add(string) error { return d.addError }
func (d silentNotifier) Close() error     { return nil }
func (d silentNotifier) Channels() (<-chan fsnotify.Event, <-chan error) {
	return d.events, d.errors
}

func TestOverflowScansAtOnce(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	write(t, "a: 1\n", root, "a.yaml")
	d := newSilentNotifier(nil)
	w := follow(t, Options{Root: root, Rescan: time.Hour}, func(w *Watcher) {
		w.open = func() (notifier, error) { return d, nil }
	})
	waitForFiles(t, w, files{"a.yaml": "a: 1\n"})
	write(t, "a: 2\n", root, "a.yaml")
	d.errors <- fsnotify.ErrEventOverflow
	waitForFiles(t, w, files{"a.yaml": "a: 2\n"})
}

func TestPolls(t *testing.T) {
	t.Parallel()
	limit := os.NewSyscallError("inotify_add_watch", syscall.ENOSPC)
	for reason, prepare := range map[string]func(*Watcher){
		"asked for": func(w *Watcher) { w.o.Mode = ModePoll },
		"fs.inotify.max_user_watches": func(w *Watcher) {
			w.open = func() (notifier, error) { return newSilentNotifier(limit), nil }
		},
		"fs.inotify.max_user_instances": func(w *Watcher) {
			w.open = func() (notifier, error) { return nil, fmt.Errorf("inotify: %w", syscall.EMFILE) }
		},
	} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			write(t, "a: 1\n", root, "a.yaml")
			w := follow(t, Options{Root: root, Rescan: time.Hour}, prepare)
			s := waitForFiles(t, w, files{"a.yaml": "a: 1\n"})
			if !s.Polling || !strings.Contains(s.PollReason, reason) {
				t.Errorf("polling %v %q, want the reason %q", s.Polling, s.PollReason, reason)
			}
			write(t, "a: 2\n", root, "a.yaml")
			waitForFiles(t, w, files{"a.yaml": "a: 2\n"})
		})
	}
}

func TestUnchangedTreeIsNotPublished(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	write(t, "a: 1\n", root, "a.yaml")
	write(t, "b: 1\n", root, "b.yaml")
	w := follow(t, Options{Root: root})
	before := waitForFiles(t, w, files{"a.yaml": "a: 1\n", "b.yaml": "b: 1\n"})
	write(t, "a: 1\n", root, "a.yaml") // written again with the same content
	write(t, "b: 2\n", root, "b.yaml")
	after := waitForFiles(t, w, files{"a.yaml": "a: 1\n", "b.yaml": "b: 2\n"})
	write(t, "b: 1\n", root, "b.yaml")
	again := waitForFiles(t, w, files{"a.yaml": "a: 1\n", "b.yaml": "b: 1\n"})
	if before.Tree.Digest == after.Tree.Digest || before.Tree.Digest != again.Tree.Digest {
		t.Errorf("digests %s, %s, %s: want the first and the last alike", before.Tree.Digest, after.Tree.Digest, again.Tree.Digest)
	}
	select {
	case <-w.Changes():
		if s := w.Latest(); s.At != again.At {
			t.Errorf("published again: %+v", s)
		}
	default:
	}
}

// TestFolderThatCannotBeWatched checks that an unreadable parent folder of the root
// does not cause polling, unless it contains a symbolic link on the root's path.
func TestFolderThatCannotBeWatched(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write(t, "a: 1\n", dir, "plain/config/a.yaml")
	must(t, os.Symlink("plain/config", filepath.Join(dir, "link")))
	for root, polling := range map[string]bool{"plain/config": false, "link": true} {
		w := follow(t, Options{Root: filepath.Join(dir, root)}, func(w *Watcher) {
			w.open = func() (notifier, error) { return failingNotifier{newSilentNotifier(nil), dir}, nil }
		})
		if s := waitForFiles(t, w, files{"a.yaml": "a: 1\n"}); s.Polling != polling {
			t.Errorf("%s: polling %v %q, want %v", root, s.Polling, s.PollReason, polling)
		}
	}
}

// failingNotifier is a notifier that fails to watch one folder.
type failingNotifier struct {
	silentNotifier
	dir string
}

func (s failingNotifier) Add(dir string) error {
	if dir == s.dir {
		return syscall.EACCES
	}
	return nil
}

// TestNewCommitOfTheSameTree checks that a new revision is published even if no
// document changed.
func TestNewCommitOfTheSameTree(t *testing.T) {
	t.Parallel()
	repo := t.TempDir()
	root := filepath.Join(repo, "deploy")
	write(t, "a: 1\n", root, "a.yaml")
	command(t, repo, "git", "init", "-q", "-b", "main")
	command(t, repo, "git", "add", "-A")
	command(t, repo, "git", "commit", "-qm", "1")
	w := follow(t, Options{Root: root, Rescan: time.Hour})
	first := command(t, repo, "git", "rev-parse", "HEAD")
	s := eventually(t, w, "the first commit", func(s Snapshot) bool { return s.Tree.Revision == first })
	if want := "main@" + first[:7]; s.Tree.Label() != want {
		t.Errorf("label %s, want %s", s.Tree.Label(), want)
	}
	write(t, "changed", repo, "README")
	command(t, repo, "git", "add", "-A")
	command(t, repo, "git", "commit", "-qm", "2")
	second := command(t, repo, "git", "rev-parse", "HEAD")
	eventually(t, w, "the second commit", func(s Snapshot) bool { return s.Tree.Revision == second })
}
