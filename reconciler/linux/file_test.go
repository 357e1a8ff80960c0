package linux_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/object"
)

func file(path, body string) object.File {
	return object.File{Path: path, Mode: 0o644, Content: object.FileMark("test", filepath.Base(path)) + body}
}

// pause is how long there must be no changes to count as quiet.
const pause = 20 * time.Millisecond

// exampleFiles returns two files, one of them in a missing directory.
func exampleFiles() []reconciler.Object {
	secret := file("/run/poplin/pods/default_web-1/resolv.conf", "nameserver 10.96.0.10\n")
	secret.Mode = 0o600
	return []reconciler.Object{file("/run/poplin/subnet.env", "FLANNEL_MTU=1472\n"), secret}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

func TestFiles(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	must(t, os.Mkdir("/run/poplin", 0o755))
	n := newNode(t)
	round := n.settle(t, exampleFiles()...)
	if len(round.Plan) != 2 {
		t.Errorf("more than one pass was needed: %v", round.Plan)
	}
	if text := read(t, "/run/poplin/subnet.env"); text != "# poplin test/subnet.env\nFLANNEL_MTU=1472\n" {
		t.Errorf("subnet.env: %q", text)
	}
	if left, _ := filepath.Glob("/run/poplin/.*"); len(left) > 0 {
		t.Errorf("files that were not removed: %v", left)
	}
	again := reopen(t, n.options)
	again.wantState(t, exampleFiles()...)
	before, err := os.Stat("/run/poplin/subnet.env")
	must(t, err)
	changed := []reconciler.Object{file("/run/poplin/subnet.env", "FLANNEL_MTU=900\n")}
	again.settle(t, changed...)
	if after, err := os.Stat("/run/poplin/subnet.env"); err != nil || !os.SameFile(before, after) {
		t.Errorf("the file was replaced, which bind mounts do not follow: %v", err)
	}
	if _, err := os.Stat("/run/poplin/pods"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a managed directory was not removed: %v", err)
	}
	must(t, again.Cleanup(t.Context(), linux.CleanupOptions{}))
	if entries, err := os.ReadDir("/run/poplin"); err != nil || len(entries) > 0 {
		t.Errorf("a foreign directory contains %v, %v", entries, err)
	}
}

func TestRepairFiles(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	const path = "/run/poplin/pods/default_web-1/resolv.conf"
	n := newNode(t)
	n.run(t)
	n.settle(t, exampleFiles()...)
	for _, d := range []struct {
		name string
		by   func() error
	}{
		{"edited", func() error { return os.WriteFile(path, []byte(read(t, path)+"more\n"), 0o600) }},
		{"replaced", func() error {
			must(t, os.WriteFile("/run/other", []byte(read(t, path)+"other\n"), 0o600))
			return os.Rename("/run/other", path)
		}},
		{"emptied", func() error { return os.Truncate(path, 0) }},
		{"another mode", func() error { return os.Chmod(path, 0o644) }},
		{"removed", func() error { return os.Remove(path) }},
		{"moved", func() error { return os.Rename(path, path+".old") }},
		{"directory removed", func() error { return os.RemoveAll("/run/poplin/pods") }},
		{"directory moved", func() error { return os.Rename("/run/poplin/pods/default_web-1", "/run/poplin/pods/other") }},
	} {
		n.waitUntilQuiet(t, pause)
		must(t, d.by())
		took := n.awaitChange(t, d.name, driftFrom(exampleFiles()...))
		round := n.settle(t, exampleFiles()...)
		t.Logf("%s: noticed after %v, repaired by %v", d.name, took, round.Plan)
		if len(round.Plan) == 0 {
			t.Errorf("%s: nothing to repair", d.name)
		}
	}
	// Foreign files in the same directory are ignored.
	n.waitUntilQuiet(t, pause)
	must(t, os.WriteFile("/run/poplin/other", nil, 0o600))
	n.waitUntilQuiet(t, 5*pause)
}

// TestRepairOldFile changes a file that the target no longer reads, without changing its size or mtime.
func TestRepairOldFile(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	const path = "/run/poplin/subnet.env"
	n := newNode(t)
	n.settle(t, exampleFiles()...)
	info, err := os.Stat(path)
	must(t, err)

	for deadline := time.Now().Add(time.Minute); !n.KnowsFile(path); time.Sleep(100 * time.Millisecond) {
		if n.settle(t, exampleFiles()...); time.Now().After(deadline) {
			t.Fatal("the file is still read in every round")
		}
	}

	want := read(t, path)
	must(t, os.WriteFile(path, []byte(strings.Replace(want, "1472", "1400", 1)), 0o644))
	must(t, os.Chtimes(path, info.ModTime(), info.ModTime()))
	if n.settle(t, exampleFiles()...); read(t, path) != want {
		t.Errorf("not repaired: %s", read(t, path))
	}
}

func TestFilesOfOthers(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	must(t, os.MkdirAll("/run/poplin/pods", 0o755))
	must(t, os.WriteFile("/run/poplin/subnet.env", []byte("FLANNEL_MTU=1450\n"), 0o600))
	n := newNode(t)
	n.run(t)
	round := n.converge(t, exampleFiles()...)
	var conflict *reconciler.ConflictError
	if !errors.As(round.Err, &conflict) || conflict.Conflict.Remedy != "mv /run/poplin/subnet.env /run/poplin/subnet.env.old" {
		t.Errorf("first round: %v", round.Err)
	}
	round = n.converge(t, exampleFiles()...)
	if round.Err != nil || len(round.Conflicts) != 1 || !strings.Contains(round.Conflicts[0].What, "subnet.env already exists and was not created by poplin") {
		t.Errorf("second round: %v, conflicts %v", round.Err, round.Conflicts)
	}
	n.wantState(t, exampleFiles()[1])
	must(t, os.WriteFile("/run/poplin/pods/default_web-1/hosts", nil, 0o600))
	n.settle(t)
	if text := read(t, "/run/poplin/subnet.env"); text != "FLANNEL_MTU=1450\n" {
		t.Errorf("a foreign file was changed to %q", text)
	}
	if _, err := os.Stat("/run/poplin/pods/default_web-1/hosts"); err != nil {
		t.Errorf("a foreign file in a managed directory: %v", err)
	}
	// Removing the foreign file signals a change.
	n.converge(t, exampleFiles()...)
	n.waitUntilQuiet(t, pause)
	must(t, os.Remove("/run/poplin/subnet.env"))
	n.awaitChange(t, "removal of the foreign file", noConflicts)
	n.settle(t, exampleFiles()...)
	// A symbolic link is not followed.
	n.settle(t)
	must(t, os.WriteFile("/run/target", nil, 0o600))
	must(t, os.Symlink("/run/target", "/run/poplin/subnet.env"))
	if round := n.converge(t, exampleFiles()...); round.Err == nil {
		t.Error("a symbolic link was replaced")
	}
}
