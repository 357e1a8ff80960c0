package source

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestUnfinishedPushKeepsTheOldTree(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	put(t, root, beforeRename)
	o := Options{Root: root, Wait: testQuiet, Rescan: time.Hour}
	running := follow(t, o)
	waitForFiles(t, running, beforeRename)

	must(t, os.MkdirAll(filepath.Join(root, PushReady), 0o700))
	waitForProblem(t, running, "`poplin push` was interrupted")

	must(t, os.Remove(filepath.Join(root, "closed.yaml")))
	running.ReadNow()
	started := follow(t, o)
	started.ReadNow()
	waitForState(t, started, StateUnstable, "`poplin push` was interrupted", nil)
	waitForProblem(t, running, "`poplin push` was interrupted")

	put(t, root, afterRename)
	must(t, os.Remove(filepath.Join(root, PushReady)))
	waitForFiles(t, running, afterRename)
	waitForFiles(t, started, afterRename)
}

func TestReadNowAfterAPushAppliesAtOnce(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	put(t, root, afterRename)
	must(t, os.MkdirAll(filepath.Join(root, PushReady), 0o700))

	w := follow(t, Options{Root: root, Quiet: time.Hour, Wait: time.Nanosecond, Rescan: time.Hour})
	until(t, "the wait for the push", func() bool {
		w.ReadNow()
		return w.Latest().Problem == pushProblem
	})

	must(t, os.RemoveAll(filepath.Join(root, PushDir)))
	w.ReadNow()
	waitForFiles(t, w, afterRename)
}

func TestStagedFilesAreNoChange(t *testing.T) {
	t.Parallel()
	root, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	put(t, root, beforeRename)
	must(t, os.Mkdir(filepath.Join(root, PushDir), 0o700))
	before := scanRoot(root)

	write(t, "", root, PushDir, stagingFolder, "a.yaml")
	after := scanRoot(root)
	if !after.same(before) || after.concerns(filepath.Join(root, PushDir, "a.yaml")) {
		t.Error("a staged file counts as a change")
	}
	for file := range temporaryFiles(after, true) {
		t.Errorf("a staged file counts as rsync's: %s", file.what)
	}
	if !after.concerns(filepath.Join(root, PushReady)) {
		t.Errorf("an event for %s causes no scan", PushReady)
	}
}
