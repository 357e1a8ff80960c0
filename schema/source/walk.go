package source

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// walker records the entries of a tree in a scan. It opens everything beneath the
// top, so that symbolic links cannot lead out of it.
type walker struct {
	root    *os.Root
	scan    *scan
	ignored []ignorePattern
	bytes   int64
	open    []id // IDs of the folders from the root to the current one
	repeats repeats

	searched int64 // bytes of misnamed files
}

// walk records the entries of the resolved root.
func walk(s *scan) error {
	root, st, err := s.openRoot()
	if err != nil {
		return walkError(".", err)
	}
	defer root.Close()
	s.rootID = st.id
	w := &walker{root: root, scan: s, repeats: repeats{sizes: map[id]int{}}}
	if err := w.readIgnoreFile(); err != nil {
		return err
	}
	if err = w.folder(".", s.belowTop(".")); err == nil {
		err = w.visitRepeats()
	}
	slices.SortFunc(s.files, func(a, b document) int { return strings.Compare(a.path, b.path) })
	return cmp.Or(err, checkDistinct(s.files))
}

// folder records a folder. name is its path in the tree; real is its path below
// the top without symbolic links.
func (w *walker) folder(name, real string) error {
	dir, err := w.root.OpenRoot(real)
	if err != nil {
		return walkError(name, err)
	}
	defer dir.Close()
	info, err := dir.Stat(".")
	if err != nil {
		return walkError(name, err)
	}
	st := stampOf(info)
	if slices.Contains(w.open, st.id) {
		return refuseEntry(name, "symbolic link to a folder above it")
	}
	if size, isRepeated := w.repeats.sizes[st.id]; isRepeated {
		return w.postpone(repeat{name, real, slices.Clone(w.open)}, size)
	}

	before := w.size()
	w.open = append(w.open, st.id)
	defer func() { w.open = w.open[:len(w.open)-1] }()
	if err := w.scan.add(entry{path: name, stamp: st}); err != nil {
		return err
	}
	w.scan.folders[path.Join(w.scan.top, real)] = folder{st.id, true}

	err = w.list(dir, st, name, real)
	if w.repeats.sizes != nil {
		w.repeats.sizes[st.id] = w.size() - before
	}
	return err
}

// list records the entries of an open folder.
func (w *walker) list(dir *os.Root, current stamp, name, real string) error {
	f, err := dir.Open(".")
	if err != nil {
		return walkError(name, err)
	}
	defer f.Close()
	known := w.scan.listings.of(current.id)
	names, err := known.list(f, current)
	if err != nil {
		return walkError(name, err)
	}
	w.scan.entries = slices.Grow(w.scan.entries, min(len(names), maxEntries))
	w.scan.files = slices.Grow(w.scan.files, min(len(names), maxEntries))
	for _, base := range names {
		inTree, inRoot := child(name, base), child(real, base)
		if strings.HasPrefix(base, ".") {
			if base == ignoreFile && name != "." {
				w.scan.warn(inTree, 0, "this file has no effect; move its patterns to the %s in the root of the tree", ignoreFile)
			}
			w.repeats.others++
			if st, err := known.stamp(f, base); err == nil {
				w.scan.noteSkipped(inRoot, st.isDir())
			}
			continue
		}
		st, err := known.stamp(f, base)
		if err != nil {
			return walkError(inTree, err)
		}
		if w.ignores(inTree, st.isDir()) {
			w.repeats.others++
			w.scan.noteSkipped(inRoot, st.isDir())
			continue
		}
		if err := w.entry(inTree, inRoot, st); err != nil {
			return err
		}
	}
	return nil
}

// entry records an entry that is not left out.
func (w *walker) entry(name, real string, st stamp) error {
	if st.mode&unix.S_IFMT == unix.S_IFLNK {
		return w.link(name, real)
	}
	return w.inode(name, real, st)
}

// child is path.Join for a clean folder and a name in it, without cleaning the result.
func child(folder, name string) string {
	if folder == "." {
		return name
	}
	return folder + "/" + name
}

// inode records an entry that is not a symbolic link.
func (w *walker) inode(name, real string, st stamp) error {
	switch {
	case st.isDir():
		return w.folder(name, real)
	case !st.isFile():
		return refuseEntry(name, kindOf(st.mode))
	case !isDocument(name):
		w.repeats.others++
		w.skipFile(document{path: name, real: real, stamp: st})
		return nil
	case st.size > MaxFile:
		return fmt.Errorf("%w: %s: %d bytes, the limit is %d; to leave the file out, list it in %s", ErrRefused, name, st.size, MaxFile, ignoreFile)
	}
	if w.bytes += st.size; w.bytes > MaxTree {
		return fmt.Errorf("%w: %s: the files together have more than %d bytes; list those that Poplin does not need in %s",
			ErrRefused, name, MaxTree, ignoreFile)
	}
	w.scan.files = append(w.scan.files, document{path: escapeInvalid(name), real: real, stamp: st})
	return w.scan.add(entry{path: name, stamp: st})
}

// link follows a symbolic link, whose target must be below the top. It records
// every link on the way, because ConfigMap volumes replace one in the middle.
func (w *walker) link(name, real string) error {
	end, lookups, err := resolve(path.Join(w.scan.top, path.Dir(real)), path.Base(real))
	w.scan.watchLookups(lookups)
	for _, step := range lookups {
		if err := w.scan.add(entry{path: name, target: step.link, stamp: step.stamp}); err != nil {
			return err
		}
	}
	if len(lookups) == 0 || lookups[0].link == "" {
		return fmt.Errorf("%w: %s changed while it was read", ErrUnstable, name)
	}
	target := lookups[0].link
	leadsNowhere := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP)
	if leadsNowhere && !isDocument(name) {
		w.skipDangling(name, target)
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: %s: symbolic link to %s: %w; %s", ErrRefused, name, target, rootCause(err), entryRemedy)
	}

	inside, ok := relativeTo(w.scan.top, end)
	if !ok && !isDocument(name) && !namesFolder(end) {
		w.skipFile(document{path: name})
		return nil
	}
	if !ok && w.scan.top != w.scan.resolved {
		return refuseEntry(name, "symbolic link out of the clone, to "+target)
	}
	if !ok {
		return refuseEntry(name, "symbolic link out of the root, to "+target)
	}
	if _, isInRoot := relativeTo(w.scan.resolved, end); !isInRoot {
		if err := w.share(name, real, inside); err != nil {
			return err
		}
	}

	info, err := w.root.Lstat(inside)
	if err != nil {
		return walkError(name, err)
	}
	return w.inode(name, inside, stampOf(info))
}

func namesFolder(name string) bool {
	info, err := os.Lstat(name)
	return err == nil && info.IsDir()
}

const entryRemedy = "remove it, or list it in " + ignoreFile

// refuseEntry returns the error for an entry that a tree must not have.
func refuseEntry(name, what string) error {
	return fmt.Errorf("%w: %s: %s; %s", ErrRefused, name, what, entryRemedy)
}

// kindOf names the type of an entry that is neither a file nor a folder.
func kindOf(mode uint32) string {
	switch mode & unix.S_IFMT {
	case unix.S_IFIFO:
		return "FIFO"
	case unix.S_IFSOCK:
		return "socket"
	}
	return "device"
}

// walkError returns ErrUnstable for an entry that disappeared during the walk,
// and ErrRefused for one that cannot be read.
func walkError(name string, err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ESTALE) {
		return fmt.Errorf("%w: %s changed while it was read", ErrUnstable, name)
	}
	return fmt.Errorf("%w: %s: %w", ErrRefused, name, rootCause(err))
}

// rootCause removes the path and the system call from an error, for messages that
// already name the path.
func rootCause(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	return err
}

// gitLock returns the path of git's index lock, or "" if the lock is not held.
func gitLock(gitDir string) string {
	lock := path.Join(gitDir, "index.lock")
	if _, err := os.Lstat(lock); err != nil {
		return ""
	}
	return lock
}
