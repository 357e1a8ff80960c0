package source

import (
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	beforeRename = files{"a.yaml": "a: 1\n", "closed.yaml": "policy: 1\n"}
	afterRename  = files{"a.yaml": "a: 1\n", "z/policy.yaml": "policy: 1\n"}

	plainFlags  = []string{"-a", "--delete"}
	manualFlags = []string{"-a", "--chmod=go-w", "--delete-delay", "--delay-updates"}
)

func needLinux(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows who writes a file")
	}
}

// push is a transfer by the real rsync that renames a document, and copies a large file on the way.
type push struct {
	from, root string
	large      string
	flags      []string
}

func newPush(t *testing.T, large string, flags []string) push {
	needLinux(t)
	needRsync(t)

	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)

	p := push{from: filepath.Join(dir, "from"), root: filepath.Join(dir, "config"), large: large, flags: flags}
	put(t, p.root, beforeRename)
	put(t, p.from, afterRename)
	write(t, "data/\n", p.root, ignoreFile)
	write(t, "data/\n", p.from, ignoreFile)
	write(t, "", p.root, "data/keep")
	write(t, "", p.from, "data/keep")
	write(t, strings.Repeat("# filler\n", 500_000), p.from, large)
	return p
}

// stallingShell stands in for ssh. After the first bytes, it waits for a line on descriptor 3.
const stallingShell = `shift
mkfifo "$0.line"
exec 4<&0
{ stdbuf -o0 head -c 400000; read -r _ <&3; cat; } <&4 >"$0.line" &
exec "$@" <"$0.line"
`

// stall starts the transfer through a line that passes only the first bytes. resume passes the rest, and waits for the end.
func (p push) stall(t *testing.T) (group int, resume func()) {
	shell := filepath.Join(t.TempDir(), "shell")
	write(t, stallingShell, shell)

	gate, open, err := os.Pipe()
	must(t, err)
	defer gate.Close()

	cmd := exec.Command("rsync", slices.Concat(p.flags, []string{"-e", "sh " + shell, p.from + "/", "host:" + p.root + "/"})...)
	cmd.ExtraFiles = []*os.File{gate}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(t, cmd.Start())
	t.Cleanup(func() {
		if cmd.ProcessState == nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			_ = cmd.Wait()
		}
		_ = open.Close()
	})

	until(t, "a part of the large file", p.hasBegun)
	return cmd.Process.Pid, func() {
		_, err := io.WriteString(open, "\n")
		must(t, err)
		must(t, cmd.Wait())
	}
}

// hasBegun reports whether the receiver has written a part of the large file.
func (p push) hasBegun() (found bool) {
	_ = filepath.Walk(p.root, func(_ string, info os.FileInfo, err error) error {
		found = found || (err == nil && info.Mode().IsRegular() && info.Size() > 100_000)
		return nil
	})
	return found
}

func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()

	for end := time.Now().Add(deadline); !ok(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("not seen: %s", what)
		}
	}
}

// hideProcesses gives a watcher the view from another PID namespace.
func hideProcesses(w *Watcher) { w.transfers.receivers = func() []receiver { return nil } }

// waitForTransfer waits until a watcher waits for a tool. It fails if the watcher accepts another tree than kept.
func waitForTransfer(t *testing.T, w *Watcher, kept files) {
	t.Helper()
	eventually(t, w, "the wait for rsync", func(s Snapshot) bool {
		if got := contents(s.Tree); len(got) != len(kept) {
			t.Fatalf("accepted half of a tree: %v", got)
		}
		return strings.Contains(s.Problem, "a tool is writing")
	})
}

func TestStalledRsync(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		large        string
		flags        []string
		needsProcess bool
	}{
		"no document":     {large: "large.txt"},
		"dotfile":         {large: ".large"},
		"subfolder":       {large: "sub/deep/large.txt"},
		"hidden folder":   {large: ".git/objects/pack/large.pack"},
		"ignored folder":  {large: "data/deep/large.yaml"},
		"shortened name":  {large: strings.Repeat("n", 251) + ".txt"},
		"--delay-updates": {large: "large.txt", flags: []string{"--delay-updates"}},
		"--inplace":       {large: "large.txt", flags: []string{"--inplace"}, needsProcess: true},
		"--temp-dir":      {large: "large.txt", flags: []string{"--temp-dir=data", "--exclude=data"}, needsProcess: true},
		"--append":        {large: "data/large.txt", flags: []string{"--append"}, needsProcess: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPush(t, c.large, slices.Concat(plainFlags, c.flags))
			o := Options{Root: p.root, Quiet: time.Second, Wait: testQuiet}

			var views []func(*Watcher)
			if !c.needsProcess {
				views = append(views, hideProcesses)
			}

			// One watcher starts in the middle of the transfer.
			running := follow(t, o)
			waitForFiles(t, running, beforeRename)
			_, resume := p.stall(t)
			started := follow(t, o, views...)

			waitForTransfer(t, running, beforeRename)
			waitForTransfer(t, started, nil)

			resume()
			waitForFiles(t, running, afterRename)
			waitForFiles(t, started, afterRename)
		})
	}
}

// TestPushAfterAnInterruptedRsync needs less time than a leftover takes to expire.
func TestPushAfterAnInterruptedRsync(t *testing.T) {
	t.Parallel()
	for name, signal := range map[string]syscall.Signal{"interrupted": syscall.SIGINT, "killed": syscall.SIGKILL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPush(t, "large.txt", append(manualFlags, "--ignore-times"))
			w := follow(t, Options{Root: p.root})
			waitForFiles(t, w, beforeRename)

			group, _ := p.stall(t)
			must(t, syscall.Kill(-group, signal))
			until(t, "the end of rsync", func() bool {
				return !slices.ContainsFunc(findReceivers(), func(r receiver) bool { return r.folder == p.root })
			})

			ended := time.Now()
			until(t, "a time that tells the pushes apart", func() bool { return time.Since(ended) > overtakeMargin+racyAge })
			if got := contents(w.Latest().Tree); got["closed.yaml"] == "" {
				t.Errorf("the interrupted push has changed the documents to %v", got)
			}

			must(t, os.Remove(filepath.Join(p.from, p.large)))
			command(t, p.from, "rsync", slices.Concat(manualFlags, []string{"./", p.root + "/"})...)
			waitForFiles(t, w, afterRename)
		})
	}
}

func TestRsyncThatReadsTheTreeIsNoReceiver(t *testing.T) {
	t.Parallel()
	p := newPush(t, "large.txt", plainFlags)
	p.stall(t)

	waitForFiles(t, follow(t, Options{Root: p.from}), afterRename)
}

func TestDotfilesDelayNothing(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	write(t, "a: 1\n", root, "a.yaml")

	for _, name := range []string{".env.sample", ".web.yaml.backup", ".env.Prod01", ".db.json.202701", ".cache/.x.aB3x9Z"} {
		write(t, "", root, name)
		must(t, os.Chmod(filepath.Join(root, name), 0o600))
	}
	write(t, "", root, ".env.aB3x9Z")
	write(t, "", root, ".folder.aB3x9Z/file")
	must(t, os.Mkdir(filepath.Join(root, stagingFolder), 0o700))

	// rsync -a has delivered this one.
	write(t, "", root, ".web.yaml.aB3x9Z")
	must(t, os.Chtimes(filepath.Join(root, ".web.yaml.aB3x9Z"), time.Time{}, time.Now().Add(-time.Hour)))

	waitForFiles(t, follow(t, Options{Root: root}), files{"a.yaml": "a: 1\n"})
}

// TestTemporaryFilesExpire looks at one tree at later times.
func TestTemporaryFilesExpire(t *testing.T) {
	needLinux(t)
	for _, c := range []struct {
		name                                string
		isOpen                              bool
		now, old, overtaken, oldAndReplaced bool
	}{
		{name: ".large.txt.aB3x9Z", now: true, old: true},
		{name: ".~tmp~/large.txt", now: true, old: true},
		{name: ".git/.~tmp~/index", now: true, old: true},
		{name: ".large.txt.aB3x9Z", isOpen: true, now: true, old: true, overtaken: true},
		{name: ".large.txt.qwerty", isOpen: true, now: true, old: true, overtaken: true},
		{name: ".~tmp~/large.txt", isOpen: true, now: true, old: true, overtaken: true},
	} {
		root := t.TempDir()
		write(t, "a: 1\n", root, "a.yaml")
		must(t, os.MkdirAll(filepath.Join(root, filepath.Dir(c.name)), 0o700))

		f, err := os.OpenFile(filepath.Join(root, c.name), os.O_CREATE|os.O_RDWR, 0o600)
		must(t, err)
		defer f.Close()
		if !c.isOpen {
			must(t, f.Close())
		}

		info, err := os.Stat(f.Name())
		must(t, err)

		began := info.ModTime()
		holds := func(age, written time.Duration) bool {
			s := scanRoot(root)
			s.newest.stamp.ctime = began.Add(written).UnixNano()

			blind := transfers{receivers: func() []receiver { return nil }}
			return blind.running(s, began.Add(age), false) != nil
		}

		got := [...]bool{holds(0, 0), holds(time.Hour, 0), holds(5*time.Second, 5*time.Second), holds(time.Hour, time.Hour)}
		if want := [...]bool{c.now, c.old, c.overtaken, c.oldAndReplaced}; got != want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestReceiverOfALostConnection(t *testing.T) {
	began := time.Now()
	r := receiver{pid: 7, folder: "/r"}
	tr := transfers{receivers: func() []receiver { return []receiver{r} }}

	for i, step := range []struct {
		at, written time.Duration
		folder      string
		progress    string
		want        bool
	}{
		{0, 0, "/r", "1", true},
		{time.Hour, 0, "/r", "1", true},                    // it has stalled
		{time.Hour, time.Hour, "/r", "1", false},           // another push has arrived
		{2 * time.Hour, time.Hour, "/r", "2", true},        // it goes on
		{2 * time.Hour, time.Hour, "/r/data", "3", false},  // an ignored folder
		{2 * time.Hour, time.Hour, "/backups", "4", false}, // another tree
		{2 * time.Hour, time.Hour, "/", "5", false},
	} {
		r.folder = step.folder
		r.progress = step.progress

		s := &scan{resolved: "/r", folders: map[string]folder{"/": {}, "/r": {}}}
		s.newest.stamp.ctime = began.Add(step.written).UnixNano()
		if got := tr.running(s, began.Add(step.at), false); (got != nil) != step.want {
			t.Errorf("step %d: %+v", i, got)
		}
	}
}

func TestOnlyAStalledTransferIsAProblem(t *testing.T) {
	r := receiver{pid: 7, folder: "/r"}
	w := New(Options{Log: slog.New(slog.DiscardHandler)})
	w.transfers.receivers = func() []receiver { return []receiver{r} }

	s := &scan{resolved: "/r", folders: map[string]folder{"/r": {}}}
	now := time.Now()
	for i, progress := range []string{"1", "2", "3", "3"} {
		r.progress = progress
		now = now.Add(time.Minute)
		w.postpone(now, w.awaitRsync(s, now, decision{kind: readFiles}))

		if got := w.Latest(); (got.State == StateUnstable) != (i == 3) {
			t.Errorf("step %d: %s %q", i, got.State, got.Problem)
		}
	}
}

func TestPauseBetweenSlowFiles(t *testing.T) {
	needLinux(t)
	root := t.TempDir()
	write(t, "a: 1\n", root, "a.yaml")

	f, err := os.OpenFile(filepath.Join(root, ".large.txt.aB3x9Z"), os.O_CREATE|os.O_RDWR, 0o600)
	must(t, err)
	defer f.Close()

	began := time.Now()
	tr := transfers{quiet: time.Second, receivers: func() []receiver { return nil }}
	holds := func(seconds time.Duration) bool {
		return tr.running(scanRoot(root), began.Add(seconds*time.Second), false) != nil
	}

	got := []bool{holds(0), holds(20)}
	must(t, os.Rename(f.Name(), filepath.Join(root, "large.txt")))
	got = append(got, holds(24), holds(25))

	if want := []bool{true, true, true, false}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
