package source

import (
	"os"
	"path/filepath"
	"slices"
	"time"
)

// listings has the entries of watched folders as earlier scans have seen them, so that a scan asks the kernel only
// about the files that had an event. With 10,000 files, that saves 30 ms in all but one of the scans of a change.
//
// The remaining scan is necessary, because an event may be late, and inotify misses some writes, such as those through
// a hard link. So the watcher accepts a tree only if a scan without kept stamps has shown it.
//
// Nil listings keep nothing.
type listings map[id]*listing

// listing has the entries of one folder.
type listing struct {
	folder stamp            // when names were read; zero if that was too soon after a change
	names  []string         // sorted
	stamps map[string]stamp // of regular files, by name; nil if none are kept
	reads  int              // stamps that came from the kernel so far
}

// of returns the listing of a folder.
func (all listings) of(folder id) *listing {
	if all == nil {
		return &listing{}
	}

	if all[folder] == nil {
		all[folder] = &listing{stamps: map[string]stamp{}}
	}
	return all[folder]
}

// forget removes the stamp of a path in a folder.
func (all listings) forget(folder id, path string) {
	if l := all[folder]; l != nil {
		delete(l.stamps, filepath.Base(path))
	}
}

// forgetStamps makes the next scan ask the kernel about each file.
func (all listings) forgetStamps() {
	for _, l := range all {
		clear(l.stamps)
	}
}

// list returns the sorted names in the open folder, which has the stamp current.
func (l *listing) list(dir *os.File, current stamp) ([]string, error) {
	if l.folder == current {
		return l.names, nil
	}

	at := time.Now()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)

	l.names, l.folder = names, current
	if current.racy(at) {
		l.folder = stamp{}
	}
	if l.stamps != nil && len(l.stamps) == 0 {
		l.stamps = make(map[string]stamp, len(names))
	}
	return names, nil
}

// stamp returns the stamp of a name in the open folder.
func (l *listing) stamp(dir *os.File, name string) (stamp, error) {
	if st, ok := l.stamps[name]; ok {
		return st, nil
	}

	l.reads++
	st, err := stampAt(dir, name)
	if err == nil && l.stamps != nil && st.isFile() {
		l.stamps[name] = st
	}
	return st, err
}
