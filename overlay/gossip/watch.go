package gossip

import (
	"context"
	"path/filepath"
	"time"

	"github.com/fsnotify/fsnotify"

	"github.com/poplin-net/poplin/schema/wake"
)

// Without a notification, watchFile reports a change at these intervals.
const (
	auditEvery = time.Minute     // in case a notification was lost
	pollEvery  = 2 * time.Second // while the directory cannot be watched
)

// watchFile reports changes in the directory of a file until the context ends,
// and one at the start. It watches the directory because files are replaced by
// renaming, and because the file need not exist yet.
func watchFile(ctx context.Context, path string, changes chan struct{}) {
	var events chan fsnotify.Event
	var failures chan error
	watch := func() bool { return false }
	if watcher, err := fsnotify.NewWatcher(); err == nil {
		defer watcher.Close()
		events, failures = watcher.Events, watcher.Errors
		watch = func() bool { return watcher.Add(filepath.Dir(path)) == nil }
	}
	for {
		wait := pollEvery
		if watch() { // again each time, since the directory may have been replaced
			wait = auditEvery
		}
		wake.Signal(changes) // after watching, so that no change is missed in between
		select {
		case <-ctx.Done():
			return
		case <-events:
		case <-failures:
		case <-time.After(wait):
		}
	}
}
