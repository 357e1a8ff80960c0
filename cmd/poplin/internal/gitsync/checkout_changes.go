package gitsync

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/durable"
)

// changeSet makes a checkout equal to a revision while other processes read it. New files are written elsewhere
// and renamed, and directories keep their inodes, which is what a bind mount refers to.
type changeSet struct {
	checkout *checkout
	revision *revision
	// root is the checkout. The names come from the source, and a Root keeps them inside the directory.
	root       *os.Root
	incoming   string // the directory with the new files
	files      []newFile
	removedDir string // see retire; "" if nobody reads the checkout
	keptDir    string // see setAside

	dirs    map[string]bool // that exist
	changed map[string]bool // directories
}

// newFile is a file or a symbolic link that is written, and not in its place yet.
type newFile struct {
	name      string // in the checkout
	temporary string // in changeSet.incoming
}

// prepare writes the files of a revision that the checkout lacks into a new directory below parent,
// which must be on the same file system. The caller must close the result.
func (c *checkout) prepare(ctx context.Context, r *revision, parent string) (*changeSet, error) {
	if err := c.scanFor(r); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(c.dir)
	if err != nil {
		return nil, err
	}
	s := &changeSet{checkout: c, revision: r, root: root, incoming: filepath.Join(parent, rand.Text())}

	var missing []string
	for file, want := range r.files {
		if c.files[file].blob != want {
			missing = append(missing, file)
		}
	}
	if len(missing) == 0 {
		return s, nil
	}

	slices.Sort(missing)
	if err = os.MkdirAll(s.incoming, 0o700); err == nil {
		err = r.read(ctx, missing, s.write)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// close removes the new files that were not applied.
func (s *changeSet) close() {
	s.root.Close()
	_ = os.RemoveAll(s.incoming) // the next agent removes its parent
}

func (s *changeSet) write(name string, content io.Reader) error {
	file := newFile{name, fmt.Sprint(len(s.files))}
	s.files = append(s.files, file)
	temporary := filepath.Join(s.incoming, file.temporary)

	mode := fs.FileMode(0o644)
	switch b := s.revision.files[name]; {
	case b.isLink:
		target, err := io.ReadAll(io.LimitReader(content, unix.PathMax))
		if err != nil {
			return err
		}
		return os.Symlink(string(target), temporary)
	case b.isExecutable:
		mode = 0o755
	}

	f, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Close())
}

// flushFiles writes the new files to the disk, so that a power failure cannot leave them empty in the checkout.
func (s *changeSet) flushFiles() error {
	var names []string
	for _, file := range s.files {
		if !s.revision.files[file.name].isLink {
			names = append(names, file.temporary)
		}
	}
	return durable.Flush(s.incoming, names...)
}

// apply changes the checkout. It adds files before it removes others, so that a directory does not turn empty in between.
// It goes on past errors, and returns the first.
func (s *changeSet) apply() error {
	s.changed = make(map[string]bool)
	s.dirs = map[string]bool{".": true}
	for _, dir := range s.checkout.dirs {
		s.dirs[dir] = true
	}

	wantedDirs := map[string]bool{".": true}
	for file := range s.revision.files {
		for dir := path.Dir(file); !wantedDirs[dir]; dir = path.Dir(dir) {
			wantedDirs[dir] = true
		}
	}

	// Children come before their parents.
	var obsolete []string
	for file := range s.checkout.files {
		if _, wanted := s.revision.files[file]; !wanted && !s.dirs[file] {
			obsolete = append(obsolete, file)
		}
	}
	for _, dir := range slices.Backward(s.checkout.dirs) {
		if !wantedDirs[dir] {
			obsolete = append(obsolete, dir)
		}
	}

	var err error
	var later []string
	for _, name := range obsolete {
		if wantedDirs[name] || s.isReplacedByFile(name) {
			err = cmp.Or(err, s.remove(name))
		} else {
			later = append(later, name)
		}
	}
	for _, file := range s.files {
		err = cmp.Or(err, s.place(file))
	}
	for _, name := range later {
		err = cmp.Or(err, s.remove(name))
	}
	return err
}

// place moves a new file into the checkout.
func (s *changeSet) place(file newFile) error {
	if err := s.makeDir(path.Dir(file.name)); err != nil {
		return err
	}
	if err := s.setAside(file.name); err != nil {
		return err
	}
	return s.moveIn(filepath.Join(s.incoming, file.temporary), file.name)
}

// isReplacedByFile reports whether the revision has a file in place of name or of one of its parents.
func (s *changeSet) isReplacedByFile(name string) bool {
	for ; name != "."; name = path.Dir(name) {
		if _, ok := s.revision.files[name]; ok {
			return true
		}
	}
	return false
}

// remove removes a file or a directory, unless it is or has a stray.
func (s *changeSet) remove(name string) error {
	if !s.dirs[name] && s.isStray(name) {
		return nil
	}

	if !s.retire(name) {
		if err := s.root.Remove(name); errors.Is(err, unix.ENOTEMPTY) {
			return nil
		} else if err != nil {
			return err
		}
	}

	delete(s.dirs, name)
	delete(s.changed, name)
	s.changed[path.Dir(name)] = true
	return nil
}

// retire moves an empty directory into removedDir, and reports whether it has. A mount of a deleted directory stays empty
// for good. A mount of a retired one gets files again when a revision, such as a revert, brings the directory back.
func (s *changeSet) retire(dir string) bool {
	if s.removedDir == "" || !s.dirs[dir] {
		return false
	}
	if entries, err := os.ReadDir(filepath.Join(s.checkout.dir, dir)); err != nil || len(entries) > 0 {
		return false
	}

	return os.MkdirAll(s.removedDir, 0o700) == nil && s.inParent(dir, func(parent int, base string) error {
		return unix.Renameat(parent, base, unix.AT_FDCWD, s.retiredPath(dir))
	}) == nil
}

// retiredPath returns the place of a directory in removedDir. The inode identifies the checkout, whose name changes.
func (s *changeSet) retiredPath(dir string) string {
	var inode uint64
	if info, err := s.root.Stat("."); err == nil {
		inode = info.Sys().(*syscall.Stat_t).Ino
	}
	return filepath.Join(s.removedDir, fmt.Sprintf("%d-%x", inode, sha256.Sum256([]byte(dir))))
}

// makeDir creates a directory and its parents, or brings them back from removedDir.
func (s *changeSet) makeDir(dir string) error {
	if s.dirs[dir] {
		return nil
	}
	if err := s.makeDir(path.Dir(dir)); err != nil {
		return err
	}

	if info, err := s.root.Lstat(dir); err != nil || !info.IsDir() {
		if err := s.createDir(dir); err != nil {
			return err
		}
	}
	s.dirs[dir] = true
	s.changed[path.Dir(dir)] = true
	return nil
}

// createDir is makeDir for a directory that is missing, and whose parent exists.
func (s *changeSet) createDir(dir string) error {
	if err := s.setAside(dir); err != nil {
		return err
	}

	if s.removedDir == "" || s.moveIn(s.retiredPath(dir), dir) != nil {
		return s.root.Mkdir(dir, 0o755)
	}
	return s.checkout.scanDir(dir, nil) // a container may have written to it while it was retired
}

// moveIn renames a path outside of the checkout to a name in it.
func (s *changeSet) moveIn(from, name string) error {
	err := s.inParent(name, func(parent int, base string) error { return unix.Renameat(unix.AT_FDCWD, from, parent, base) })
	if err != nil {
		return fmt.Errorf("replace %s: %w", filepath.Join(s.checkout.dir, name), err)
	}

	s.changed[path.Dir(name)] = true
	return nil
}

// inParent calls do with a descriptor of the directory that has name. A Root cannot rename across its border.
func (s *changeSet) inParent(name string, do func(parent int, base string) error) error {
	parent, err := s.root.Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer parent.Close()
	return do(int(parent.Fd()), path.Base(name))
}
