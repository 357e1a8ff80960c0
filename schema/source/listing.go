package source

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/fsnotify/fsnotify"
)

// markerTimeout is how long awaitEvents waits. A scan without listings is always possible instead.
const markerTimeout = 100 * time.Millisecond

// listings has the entries of watched folders as earlier scans have seen them, so that a scan asks the kernel only
// about those that had an event. With 10,000 files, that saves 40 ms in each of the three scans of a change.
//
// inotify misses some writes, such as those to a mapped file. The watcher therefore clears the listings before it
// accepts a tree by itself, and when it renews its watches. Only ReadNow relies on them, and reads all files afterwards.
//
// Nil listings remember nothing.
type listings map[id]*listing

// listing has the entries of one folder.
type listing struct {
	folder stamp
	names  []string         // sorted; nil if they must be read
	stamps map[string]stamp // by name; nil if none are kept
	reads  int              // stamps that came from the kernel so far
}

// of returns the listing of a folder.
func (all listings) of(folder stamp) *listing {
	if all == nil {
		return &listing{folder: folder}
	}

	l := all[folder.id]
	if l == nil {
		l = &listing{stamps: map[string]stamp{}}
		all[folder.id] = l
	}
	if l.folder != folder {
		l.folder, l.names = folder, nil
	}
	return l
}

// forget removes what an event in a folder has outdated.
func (all listings) forget(folder id, e fsnotify.Event) {
	l := all[folder]
	if l == nil {
		return
	}

	delete(l.stamps, filepath.Base(e.Name))
	if e.Op&^(fsnotify.Write|fsnotify.Chmod) != 0 {
		l.names = nil
	}
}

// list returns the sorted names in the open folder.
func (l *listing) list(dir *os.File) ([]string, error) {
	if l.names == nil {
		names, err := dir.Readdirnames(-1)
		if err != nil {
			return nil, err
		}

		slices.Sort(names)
		l.names = names
	}
	return l.names, nil
}

// stamp returns the stamp of a name in the open folder. It keeps none of a file with hard links or of one that is
// mounted from another file system: a write by the other name causes no event in this folder.
func (l *listing) stamp(dir *os.File, name string) (stamp, error) {
	if st, ok := l.stamps[name]; ok {
		return st, nil
	}

	l.reads++
	st, links, err := stampAt(dir, name)
	if err == nil && l.stamps != nil && st.isFile() && links == 1 && st.id.dev == l.folder.id.dev {
		l.stamps[name] = st
	}
	return st, err
}

// updateListings applies all events up to now to the listings. If that is not possible, it clears them.
func (w *Watcher) updateListings() {
	if w.listings == nil || w.watched == nil || !w.awaitEvents() {
		clear(w.listings)
	}
}

// awaitEvents handles all events that the kernel has queued, and reports whether none was lost. It causes an event
// for the marker, which inotify delivers after all earlier ones.
func (w *Watcher) awaitEvents() bool {
	if w.marker == nil || w.marker.Chmod(0o600) != nil {
		return false
	}

	events, failures := w.notifier.Channels()
	timeout := time.After(markerTimeout)
	for {
		select {
		case e := <-events:
			if e.Name == w.marker.Name() {
				return w.watched != nil
			}
			w.event(e)
			continue
		case <-failures:
		case <-timeout:
		}

		w.watched = nil // with new watches, the late event of the marker cannot end the next wait
		return false
	}
}

// scanAfterRead returns the scan that shows whether the directory has changed during a read.
func (w *Watcher) scanAfterRead() *scan {
	if w.debouncer.completeAt.IsZero() {
		clear(w.listings)
	} else {
		w.updateListings()
	}
	return scanWith(w.o.Root, nil, w.listings)
}

// readComplete accepts a tree that was declared complete at the given time. It first reads only the files that had
// events, because that is much faster, and all others after the change has had the processors.
func (w *Watcher) readComplete(declared time.Time) {
	w.debouncer.completeAt = declared
	before := w.Latest().Tree

	w.updateListings()
	usesListings := len(w.listings) > 0
	w.scanAndPublish()
	if usesListings && w.Latest().Tree.SameVersion(before) { // the caller may know of a write that had no event
		clear(w.listings)
		w.scanAndPublish()
	}

	w.debouncer.completeAt = time.Time{}
	w.scheduleReload()
	w.next = w.next.Add(w.o.Quiet)
}
