package source

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fsnotify/fsnotify"
)

// startLocally starts a slow transfer without a remote shell.
func (p push) startLocally(t *testing.T) (group int) {
	cmd := exec.Command("rsync", slices.Concat(p.flags, []string{"--bwlimit=50", p.from + "/", p.root + "/"})...)
	return startGroup(t, cmd)
}

// startGroup runs a command in a process group, at most until the test ends.
func startGroup(t *testing.T, cmd *exec.Cmd) (group int) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	})
	return cmd.Process.Pid
}

// TestInterruptedRsyncOfAnotherNamespace also restarts the watcher, in the middle of the transfer and after its end.
func TestInterruptedRsyncOfAnotherNamespace(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		large   string
		isLocal bool
		signal  syscall.Signal
	}{
		"local":         {"large.txt", true, syscall.SIGINT},
		"local, killed": {"large.txt", true, syscall.SIGKILL},
		"remote":        {"sub/large.txt", false, syscall.SIGHUP},
		"hidden folder": {".git/large.pack", false, syscall.SIGINT},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPush(t, c.large, plainFlags)

			var disk atomic.Pointer[Incoming]
			disk.Store(new(Incoming))
			o := Options{Root: p.root, Quiet: time.Second, Wait: testQuiet, Save: func(in Incoming) { disk.Store(&in) }}
			w := follow(t, o, hideProcesses)
			waitForFiles(t, w, beforeRename)

			var group int
			if c.isLocal {
				group = p.startLocally(t)
			} else {
				group, _ = p.stall(t)
			}
			until(t, "a saved file", func() bool { return len(*disk.Load()) > 0 })
			during := *disk.Load()

			p.kill(t, group, c.signal)
			waitForProblem(t, w, interruption)

			// None of these writes completes the tree.
			write(t, "", p.root, ".a.yaml.swp")
			write(t, "", p.root, PushDir, "staged")

			watchers := []*Watcher{w}
			for _, incoming := range []Incoming{during, *disk.Load()} {
				started := follow(t, Options{Root: p.root, Wait: testQuiet, Incoming: incoming}, hideProcesses, saved(beforeRename))
				watchers = append(watchers, started)
			}
			for _, started := range watchers[1:] {
				waitForState(t, started, StateUnstable, interruption, nil)
			}
			waitForProblem(t, w, interruption)

			p.complete(t, plainFlags...)
			for _, w := range watchers {
				waitForFiles(t, w, afterRename)
			}
			until(t, "the end of the saved state", func() bool { return len(*disk.Load()) == 0 })
		})
	}
}

// deafShell stands in for ssh. Once closed.yaml is deleted, the sender gets no more requests, and so begins no file.
const deafShell = `shift
"$@" | {
	while dd bs=65536 count=1 status=none >"$0.chunk" && [ -e "$POLICY" ]; do cat "$0.chunk"; done
	cat 3>&1 >/dev/null
}
`

// kernelTellsExitStatus reports whether Linux is 6.15 or newer.
func kernelTellsExitStatus(t *testing.T) bool {
	var major, minor int
	_, err := fmt.Sscanf(command(t, "/", "uname", "-r"), "%d.%d", &major, &minor)
	must(t, err)
	return major > 6 || major == 6 && minor >= 15
}

func TestInterruptedRsyncWithoutATemporaryFile(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"between two files", "--inplace", "--partial", "--temp-dir=data"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPush(t, "large.txt", plainFlags)
			w := p.watched(t)

			if strings.HasPrefix(name, "--") {
				p.flags = slices.Concat(plainFlags, []string{name, "--exclude=data"})
				p.interrupt(t, w, syscall.SIGINT)
			} else {
				shell := filepath.Join(t.TempDir(), "shell")
				write(t, deafShell, shell)
				cmd := exec.Command("rsync", "-a", "--delete", "-e", "sh "+shell, p.from+"/", "host:"+p.root+"/")
				cmd.Env = append(os.Environ(), "POLICY="+filepath.Join(p.root, "closed.yaml"))

				group := startGroup(t, cmd)
				waitForProblem(t, w, "rsync runs")
				p.kill(t, group, syscall.SIGINT)
			}

			if kernelTellsExitStatus(t) {
				waitForProblem(t, w, interruption)
			}
			p.complete(t, plainFlags...)
			waitForFiles(t, w, afterRename)
		})
	}
}

// TestTemporaryFileBetweenTwoScans has the events of a transfer of small files, of which scans see only a few.
func TestTemporaryFileBetweenTwoScans(t *testing.T) {
	for name, c := range map[string]struct {
		isRsync bool
		events  []fsnotify.Op
		want    bool
	}{
		"given up":         {true, []fsnotify.Op{fsnotify.Create, fsnotify.Write, fsnotify.Remove}, true},
		"complete":         {true, []fsnotify.Op{fsnotify.Create, fsnotify.Write, fsnotify.Rename}, false},
		"deleted leftover": {true, []fsnotify.Op{fsnotify.Remove}, false},
		"another program":  {false, []fsnotify.Op{fsnotify.Create, fsnotify.Remove}, false},
	} {
		root := t.TempDir()
		put(t, root, halfRenamed)

		var tr transfers
		if c.isRsync {
			tr.lastSeen = time.Now()
		}
		for _, op := range c.events {
			tr.noteEvent(".b.yaml.aB3x9Z", op)
		}

		if got := tr.interrupted(scanRoot(root)); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// TestLeftoverAtTheStart has a transfer that was killed an hour ago, while no daemon ran.
func TestLeftoverAtTheStart(t *testing.T) {
	root := t.TempDir()
	put(t, root, halfRenamed)
	must(t, os.WriteFile(filepath.Join(root, ".b.yaml.aB3x9Z"), nil, 0o600))

	for _, restored := range []files{beforeRename, halfRenamed} {
		w := New(Options{Root: root, Log: slog.New(slog.DiscardHandler)})
		saved(restored)(w)

		v := w.awaitRsync(scanRoot(root), time.Now().Add(time.Hour), decision{kind: readFiles})
		if strings.HasSuffix(v.why, interruption) == maps.Equal(restored, halfRenamed) {
			t.Errorf("with the saved revision %v: %+v", restored, v)
		}
	}
}

func TestPushEndsAnInterruptedRsync(t *testing.T) {
	t.Parallel()
	p := newPush(t, "large.txt", plainFlags)
	w := p.watched(t)
	p.interrupt(t, w, syscall.SIGINT)
	waitForProblem(t, w, interruption)

	must(t, os.MkdirAll(filepath.Join(p.root, PushReady), 0o700))
	waitForProblem(t, w, pushProblem)
	must(t, os.Remove(filepath.Join(p.root, PushReady)))
	waitForFiles(t, w, halfRenamed)
}

func TestStatusOfAnRsyncThatNobodyWaitsFor(t *testing.T) {
	needRsync(t)
	pid := startGroup(t, exec.Command("rsync", "--no-such-option"))

	until(t, "the exit code of a syntax error", func() bool {
		status, isZombie := zombieStatus(pid)
		return isZombie && syscall.WaitStatus(status).ExitStatus() == 1
	})
}

// An interrupted rsync closes its file, and then removes it. A scan between the two must not take the file for a leftover,
// whose removal would mean that somebody has cleaned up.
func TestTemporaryFileThatIsClosedAndThenRemoved(t *testing.T) {
	root := t.TempDir()
	put(t, root, halfRenamed)
	const name = ".b.yaml.aB3x9Z"
	write(t, "", root, name)

	synctest.Test(t, func(t *testing.T) {
		var tr transfers
		tr.track(scanRoot(root), name)

		removed := make(chan error)
		time.AfterFunc(time.Millisecond, func() { removed <- os.Remove(filepath.Join(root, name)) })
		isFirst := tr.interrupted(scanRoot(root))
		must(t, <-removed)

		if isLater := tr.interrupted(scanRoot(root)); !isFirst || !isLater {
			t.Errorf("interrupted: at first %v, after the removal %v", isFirst, isLater)
		}
	})
}
