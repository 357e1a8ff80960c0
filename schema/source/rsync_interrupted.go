package source

import (
	"errors"
	"os"
	"path"
	"slices"
	"strings"
	"time"
)

// incoming is a temporary file that a receiver had open. If it never becomes its final file, the transfer was interrupted.
// Only the process shows that a file is rsync's: other programs use such names, too, and may discard their files.
type incoming struct {
	name   string // below the root
	pid    int
	began  int64 // its ctime when it was first seen
	tree   *scan // the last scan during which it was open
	folder stamp // its folder after the receiver gave the file up; zero until then
}

// trackIncoming records the files that the receivers have open, and forgets the others unless they show an interruption.
func (t *transfers) trackIncoming(s *scan) {
	if errors.Is(s.err, ErrUnstable) { // the scan lacks entries
		return
	}

	root, _, err := s.openRoot()
	if err != nil {
		return
	}
	defer root.Close()

	tracked := make(map[string]*incoming)
	isRunning := make(map[int]bool)
	for r := range t.active {
		isRunning[r.pid] = true
		name, isInTree := relativeTo(s.resolved, r.file)
		if r.file == "" || !isInTree {
			continue
		}

		if known := t.incoming[name]; known != nil {
			known.tree = s
			tracked[name] = known
		} else if info, err := root.Lstat(name); err == nil {
			tracked[name] = &incoming{name: name, pid: r.pid, began: stampOf(info).ctime, tree: s}
		}
	}

	for name, f := range t.incoming {
		if tracked[name] == nil && f.checkUnfinished(root, s, isRunning[f.pid]) {
			tracked[name] = f
		}
	}
	t.incoming = tracked
}

// checkUnfinished reports whether the final file has not arrived, and nothing else has written the tree either.
// It records the stamp of the folder once the receiver has given the file up.
func (f *incoming) checkUnfinished(root *os.Root, s *scan, isRunning bool) bool {
	isBusy := isRunning || isOpenForWriting(root, f.name)
	_, err := root.Lstat(f.name)
	isGivenUp := err != nil || !isBusy

	info, err := root.Lstat(path.Dir(f.name))
	if err != nil {
		return false
	}
	folder := stampOf(info)

	// rsync changes the folder when it removes the file.
	isSame := func(a, b entry) bool { return a == b || (a.path == b.path && a.stamp.id == folder.id) }
	isOvertaken := time.Duration(f.tree.newest.stamp.ctime-f.began) > overtakeMargin
	if isOvertaken || !s.sameRoot(f.tree) || !slices.EqualFunc(s.entries, f.tree.entries, isSame) || f.hasArrived(root) {
		return false
	}

	if f.folder != (stamp{}) {
		return folder == f.folder
	}
	if !isGivenUp {
		return true
	}

	// Creating or removing the file gives the folder a new mtime. A complete `rsync -a` sets it back, perhaps before this scan.
	f.folder = folder
	return info.ModTime().UnixNano() == folder.ctime
}

// hasArrived reports whether the final file may have been written, by this transfer or a later one.
func (f *incoming) hasArrived(root *os.Root) bool {
	entries, err := os.ReadDir(path.Join(root.Name(), path.Dir(f.name)))

	return err != nil || slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		if e.IsDir() || !f.mayBecome(child(path.Dir(f.name), e.Name())) {
			return false
		}

		info, err := e.Info()
		return err != nil || stampOf(info).ctime >= f.began
	})
}

// mayBecome reports whether name may be the final file. rsync shortens a long name, and adds no second dot to a dotfile.
func (f *incoming) mayBecome(name string) bool {
	stem := strings.TrimLeft(strings.TrimSuffix(path.Base(f.name), path.Ext(f.name)), ".")

	return name != f.name && path.Dir(name) == path.Dir(f.name) && strings.HasPrefix(strings.TrimLeft(path.Base(name), "."), stem)
}

// noteEvent forgets a temporary file after an event for its final file, which a script may move away before the next scan.
func (t *transfers) noteEvent(real string) {
	for key, f := range t.incoming {
		if name, ok := relativeTo(f.tree.resolved, real); ok && f.mayBecome(name) {
			delete(t.incoming, key)
		}
	}
}

// interrupted returns a sign that a transfer has ended unfinished, or nil.
func (t *transfers) interrupted() *sign {
	for _, f := range t.incoming {
		if f.folder != (stamp{}) {
			const what = "rsync ended before all files had arrived; push again, or run `poplin reload` to use the directory as it is"
			return &sign{what: what, ended: true}
		}
	}
	return nil
}

// dismiss makes an interrupted transfer and its leftovers count no longer.
func (t *transfers) dismiss(now time.Time) {
	t.incoming = nil
	t.dismissed = now
}
