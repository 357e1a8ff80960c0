package source

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/fsnotify/fsnotify"
)

var halfRenamed = files{"a.yaml": "a: 1\n"}

// watched returns a watcher that has read the old tree.
func (p push) watched(t *testing.T) *Watcher {
	// rsync compares the times of folders in whole seconds.
	must(t, os.Chtimes(p.from, time.Time{}, time.Now().Add(-time.Hour)))

	w := follow(t, Options{Root: p.root, Quiet: time.Second, Wait: testQuiet})
	waitForFiles(t, w, beforeRename)
	return w
}

// interrupt starts the transfer, and ends it in the large file.
func (p push) interrupt(t *testing.T, w *Watcher, signal syscall.Signal) {
	group, _ := p.stall(t)
	waitForProblem(t, w, "rsync runs")
	p.kill(t, group, signal)
}

func (p push) kill(t *testing.T, group int, signal syscall.Signal) {
	must(t, syscall.Kill(-group, signal))
	until(t, "the end of rsync", func() bool {
		return !slices.ContainsFunc(findReceivers(), func(r receiver) bool { return r.folder == p.root })
	})
}

func (p push) complete(t *testing.T, flags ...string) {
	command(t, p.from, "rsync", slices.Concat(flags, []string{"./", p.root + "/"})...)
}

// waitForProblem fails if the watcher gives up the old tree meanwhile.
func waitForProblem(t *testing.T, w *Watcher, text string) {
	t.Helper()
	eventually(t, w, text, func(s Snapshot) bool {
		if got := contents(s.Tree); !maps.Equal(got, beforeRename) {
			t.Fatalf("accepted half of a tree: %v", got)
		}
		return strings.Contains(s.Problem, text)
	})
}

func TestInterruptedRsyncKeepsTheOldTree(t *testing.T) {
	t.Parallel()
	pushAgain := func(t *testing.T, p push, _ *Watcher) { p.complete(t, plainFlags...) }
	reload := func(_ *testing.T, _ push, w *Watcher) { w.ReadNow() }
	edit := func(t *testing.T, p push, _ *Watcher) { put(t, p.root, afterRename) }
	pushNoFile := func(t *testing.T, p push, _ *Watcher) { p.complete(t, "-a", "--existing", "--ignore-existing") }
	onlyDelete := func(t *testing.T, p push, _ *Watcher) {
		p.complete(t, "-r", "--delete", "--existing", "--ignore-existing")
	}
	failAgain := func(t *testing.T, p push, w *Watcher) {
		p.interrupt(t, w, syscall.SIGINT)
		waitForProblem(t, w, "poplin reload")
		pushAgain(t, p, w)
	}

	for name, c := range map[string]struct {
		large  string
		signal syscall.Signal
		remedy func(*testing.T, push, *Watcher)
		want   files
	}{
		"twice":          {"large.txt", syscall.SIGINT, failAgain, afterRename},
		"hidden folder":  {".git/large.pack", syscall.SIGHUP, pushAgain, afterRename},
		"shortened name": {strings.Repeat("n", 255), syscall.SIGTERM, edit, afterRename},
		"reload":         {"large.txt", syscall.SIGKILL, reload, halfRenamed},
		"no file":        {"large.txt", syscall.SIGINT, pushNoFile, halfRenamed},
		"only deletion":  {"large.txt", syscall.SIGKILL, onlyDelete, halfRenamed},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPush(t, c.large, plainFlags)
			w := p.watched(t)

			p.interrupt(t, w, c.signal)
			waitForProblem(t, w, "poplin reload")

			c.remedy(t, p, w)
			waitForFiles(t, w, c.want)
		})
	}
}

func TestInterruptedRsyncWithUnchangedDocuments(t *testing.T) {
	t.Parallel()
	p := newPush(t, "large.txt", manualFlags)
	w := p.watched(t)

	p.interrupt(t, w, syscall.SIGINT)
	waitForFiles(t, w, beforeRename)
}

// TestCompleteRsyncIsNotInterrupted makes the large file the last write, and sets no times, so only that file shows the end.
func TestCompleteRsyncIsNotInterrupted(t *testing.T) {
	for name, c := range map[string]struct{ large, flag string }{
		"dotfile":         {".large", "-r"},
		"shortened name":  {strings.Repeat("ü", 127), "-r"},
		"replaced twice":  {"large.txt", "-r"},
		"removed":         {"large.txt", "-r"},
		"--delay-updates": {"data/large.txt", "--delay-updates"},
		"--inplace":       {".env.sample", "--inplace"},
		"--temp-dir":      {".git/.large", "--temp-dir=data"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPush(t, c.large, []string{"-r", "--delete", "--size-only", "--exclude=z", "--filter=P /data/*", c.flag})
			w := New(Options{Root: p.root})

			_, resume := p.stall(t)
			if w.transfers.running(scanRoot(p.root), time.Now(), false) == nil {
				t.Fatal("the transfer was not seen")
			}
			resume()

			switch name {
			case "replaced twice":
				command(t, p.from, "rsync", c.large, p.root)
			case "removed":
				must(t, os.Remove(filepath.Join(p.root, c.large)))
				w.last = scanRoot(p.root)
				w.event(fsnotify.Event{Name: filepath.Join(p.root, c.large), Op: fsnotify.Remove})
			}

			if found := w.transfers.running(scanRoot(p.root), time.Now(), false); found != nil {
				t.Error(found.what)
			}
		})
	}
}

func TestOtherProgramIsNotInterrupted(t *testing.T) {
	t.Parallel()
	p := newPush(t, "large.txt", nil)
	w := p.watched(t)

	f, err := os.OpenFile(filepath.Join(p.root, ".a.yaml.aB3x9Z"), os.O_CREATE|os.O_RDWR, 0o600)
	must(t, err)
	defer f.Close()

	must(t, os.Remove(filepath.Join(p.root, "closed.yaml")))
	waitForTransfer(t, w, beforeRename)

	must(t, os.Remove(f.Name()))
	waitForFiles(t, w, halfRenamed)
}

// The second watcher stands for a restart of the daemon, which does not know how long the first transfer has hung.
func TestPushBesideAHungRsync(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"plain": plainFlags, "manual": manualFlags} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPush(t, "large.txt", flags)
			w := p.watched(t)

			p.stall(t)
			p.complete(t, flags...)

			waitForFiles(t, w, afterRename)
			waitForFiles(t, follow(t, Options{Root: p.root}), afterRename)
		})
	}
}
