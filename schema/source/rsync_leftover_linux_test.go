package source

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/fsnotify/fsnotify"
)

// blindTransfers sees no processes of rsync.
func blindTransfers() *transfers {
	return &transfers{receivers: func() []receiver { return nil }}
}

// TestDeliveredLookAlike has a file with a name like rsync's, which git or scp has written together with the documents.
func TestDeliveredLookAlike(t *testing.T) {
	const name = ".a.yaml.v2beta"
	root := t.TempDir()
	put(t, root, beforeRename)
	write(t, "", root, name)
	later := time.Now().Add(2 * abandonAfter)

	must(t, os.Chmod(filepath.Join(root, name), 0o644))
	if found := blindTransfers().running(scanRoot(root), later, false); found != nil {
		t.Errorf("a file that others can read: %+v", found)
	}

	must(t, os.Chmod(filepath.Join(root, name), 0o600))
	if found := blindTransfers().running(scanRoot(root), later, false); found == nil || !strings.Contains(found.what, name) {
		t.Errorf("the problem does not name a private file: %+v", found)
	}
}

func TestReloadDismissesALeftoverFromTheFuture(t *testing.T) {
	root := t.TempDir()
	put(t, root, halfRenamed)
	write(t, "", root, stagingFolder, "b.yaml")

	setBack := time.Now().Add(-24 * time.Hour)
	tr := blindTransfers()
	if found := tr.running(scanRoot(root), setBack, true); found == nil || !found.ended {
		t.Fatalf("before the reload: %+v", found)
	}

	tr.dismiss(setBack)
	if found := tr.running(scanRoot(root), setBack, true); found != nil {
		t.Errorf("after the reload: %+v", found)
	}
}

// TestDeletedDotfileIsNoInterruption has one transfer that brings .env.sample, and a later one that only deletes.
func TestDeletedDotfileIsNoInterruption(t *testing.T) {
	const name = ".env.sample"
	root := t.TempDir()
	put(t, root, beforeRename)
	write(t, "", root, name)

	tr := blindTransfers()
	tr.noteEvent(name, fsnotify.Create)
	if found := tr.running(scanRoot(root), time.Now(), false); found != nil {
		t.Fatalf("after the first transfer: %+v", found)
	}

	tr.lastSeen = time.Now()
	for _, deleted := range []string{"closed.yaml", name} {
		must(t, os.Remove(filepath.Join(root, deleted)))
		tr.noteEvent(deleted, fsnotify.Remove)
	}
	if found := tr.running(scanRoot(root), time.Now(), false); found != nil {
		t.Errorf("after the second transfer: %+v", found)
	}
}

// TestImmediateRetry has a script that repeats a failed transfer at once.
func TestImmediateRetry(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"with times": plainFlags, "without times": {"-r", "--delete"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPush(t, "sub/large.txt", flags)
			w := follow(t, Options{Root: p.root, Quiet: time.Second})
			waitForFiles(t, w, beforeRename)

			group := p.startLocally(t)
			until(t, "a part of the large file", p.hasBegun)
			p.kill(t, group, syscall.SIGINT)
			p.complete(t, flags...)
			waitForFiles(t, w, afterRename)
		})
	}
}
