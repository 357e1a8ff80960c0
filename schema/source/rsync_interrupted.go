package source

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/fsnotify/fsnotify"
)

// Incoming has the temporary files of rsync that have not become their final files, by their names below the root.
// rsync renames such a file when it is complete. If it removes the file or leaves it behind, the transfer was interrupted.
type Incoming map[string]IncomingFile

// noFile is the name in Incoming of a transfer that has failed without a known temporary file.
const noFile = "."

// IncomingFile is what shows whether the tree was written after a temporary file. Times are nanoseconds since 1970.
type IncomingFile struct {
	Began    int64 `json:"began"`    // its ctime when it was first seen
	Modified int64 `json:"modified"` // the mtime of its folder when that was last seen
	// Documents identifies the documents that the interrupted transfer has left. It is "" until then.
	Documents string `json:"documents,omitempty"`
	IsLeft    bool   `json:"isLeft,omitempty"` // rsync was killed, and has left the file behind
}

// track adds a temporary file that rsync has open.
func (t *transfers) track(s *scan, name string) {
	if _, isKnown := t.incoming[name]; isKnown {
		return
	}

	file, fileErr := os.Lstat(path.Join(s.resolved, name))
	folder, folderErr := os.Lstat(path.Join(s.resolved, path.Dir(name)))
	if fileErr == nil && folderErr == nil {
		t.add(name, IncomingFile{Began: stampOf(file).ctime, Modified: folder.ModTime().UnixNano()})
	}
}

// trackOpen is like track for a file whose writer is not among the receivers, as when the daemon runs in a container.
// Other programs use such names, too, and may discard their files.
func (t *transfers) trackOpen(s *scan, name string) {
	_, isKnown := t.incoming[name]
	if name != "" && !isKnown && len(t.active) == 0 && !isOpenInOtherProgram(path.Join(s.resolved, name)) {
		t.track(s, name)
	}
}

func (t *transfers) add(name string, f IncomingFile) {
	if t.incoming == nil {
		t.incoming = make(Incoming)
	}
	t.incoming[name] = f
	t.lastSeen = time.Now()
}

// noteEvent follows the temporary files that come and go between two scans. name is below the root.
func (t *transfers) noteEvent(name string, op fsnotify.Op) {
	// A script may move the final file away before the next scan.
	maps.DeleteFunc(t.incoming, func(temporary string, _ IncomingFile) bool { return mayBecome(temporary, name) })

	_, isKnown := t.incoming[name]
	switch {
	case op.Has(fsnotify.Create) && temporaryName.MatchString(path.Base(name)):
		t.created = name
	case op.Has(fsnotify.Rename):
		delete(t.incoming, name)
	case op.Has(fsnotify.Remove) && isKnown:
		t.noteGivenUp(name)
	case op.Has(fsnotify.Remove) && name == t.created && time.Since(t.lastSeen) < abandonAfter:
		t.noteGivenUp(name)
		t.add(name, IncomingFile{Began: time.Now().UnixNano()})
	}
}

// interrupted reports whether a transfer has ended unfinished. It forgets the files that no longer show that.
func (t *transfers) interrupted(s *scan) bool {
	if len(t.incoming) == 0 && t.failed == nil {
		return false
	}

	s = scanRoot(s.resolved) // the transfer may have written after the scan
	if errors.Is(s.err, ErrUnstable) {
		return true
	}
	root, _, err := s.openRoot()
	if err != nil {
		return false
	}
	defer root.Close()

	found := false
	for name, f := range t.incoming {
		delete(t.incoming, name)
		if f.checkUnfinished(root, s, name) {
			t.incoming[name] = f
			found = found || f.Documents != ""
		}
	}

	if !found && t.failed != nil && !t.failed.isRepeated(root) && t.failed.state.checkUnfinished(root, s, noFile) {
		t.add(noFile, t.failed.state)
		found = true
	}
	t.failed = nil
	return found
}

// checkUnfinished reports whether the final file has not arrived, and neither a later transfer nor an edit has followed.
// It records the documents once rsync has given the file up. Other writes, such as an editor's swap file, end nothing.
func (f *IncomingFile) checkUnfinished(root *os.Root, s *scan, name string) bool {
	folder, err := root.Lstat(path.Dir(name))
	if err != nil || f.hasArrived(root, name) {
		return false
	}

	// Creating or removing a file sets the mtime of its folder to the ctime. A complete `rsync -t` sets it back.
	modified := folder.ModTime().UnixNano()
	if modified != f.Modified && modified != stampOf(folder).ctime {
		return false
	}
	f.Modified = modified

	_, err = root.Lstat(name)
	exists := err == nil
	if f.Documents != "" {
		return f.Documents == fingerprint(s.files) && exists == f.IsLeft
	}

	if !exists || !isOpenForWriting(root, name) {
		f.Documents = fingerprint(s.files)
		f.IsLeft = exists && staysBehind(root, name)
	}

	// rsync receives one file at a time, so a later document is from another writer.
	return !slices.ContainsFunc(s.files, func(d document) bool { return time.Duration(d.stamp.ctime-f.Began) > overtakeMargin })
}

// staysBehind reports whether a temporary file that was just found closed is a leftover. An interrupted rsync that can
// clean up closes its file before it removes it, so this waits for that. It runs once for each interruption.
func staysBehind(root *os.Root, name string) bool {
	const cleanupTime, step = 500 * time.Millisecond, 10 * time.Millisecond

	for range cleanupTime / step {
		time.Sleep(step)
		if _, err := root.Lstat(name); err != nil {
			return false
		}
	}
	return true
}

// fingerprint returns a text that changes whenever a document is written, added or removed, but not with a boot.
func fingerprint(documents []document) string {
	hash := sha256.New()
	for _, d := range documents {
		fmt.Fprintf(hash, "%q %d\n", d.path, d.stamp.ctime)
	}
	return fmt.Sprintf("%x", hash.Sum(nil))
}

// hasArrived reports whether the final file may have been written, by this transfer or a later one.
func (f *IncomingFile) hasArrived(root *os.Root, name string) bool {
	entries, err := os.ReadDir(path.Join(root.Name(), path.Dir(name)))

	return err != nil || slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		if e.IsDir() || !mayBecome(name, child(path.Dir(name), e.Name())) {
			return false
		}

		info, err := e.Info()
		return err != nil || stampOf(info).ctime >= f.Began
	})
}

// maxStem is the length from which rsync may have shortened the name of a file for its temporary one.
const maxStem = 240

// mayBecome reports whether name may be the final file of a temporary one. rsync adds no second dot to a dotfile.
func mayBecome(temporary, name string) bool {
	if temporary == noFile || name == temporary || path.Dir(name) != path.Dir(temporary) {
		return false
	}

	stem := strings.TrimLeft(strings.TrimSuffix(path.Base(temporary), path.Ext(temporary)), ".")
	rest, ok := strings.CutPrefix(strings.TrimLeft(path.Base(name), "."), stem)
	return ok && (rest == "" || len(stem) >= maxStem && !temporaryName.MatchString(path.Base(name)))
}

// forget drops all that is known about earlier transfers.
func (t *transfers) forget() {
	for _, e := range t.exits {
		_ = e.process.Close()
	}
	t.exits = nil
	t.failed = nil
	t.incoming = nil
	t.created = ""
}

// dismiss makes an interrupted transfer and its leftovers count no longer.
func (t *transfers) dismiss(now time.Time) {
	t.forget()
	t.dismissed = now
}
