package push

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema/source"
)

// Directory is the directory of a host's documents, with the files that a push offers for it. It need not exist.
type Directory struct {
	Path  string
	Files Manifest
	// Filter has the patterns of the source.IgnoreFile among Files.
	Filter source.Filter
}

// Change is what a push does in a directory. Each list is sorted.
type Change struct {
	// Write has the files that the host lacks.
	Write []string `json:"write,omitempty"`
	// Delete has the files of the last push that this one lacks. Nobody has edited them.
	Delete []string `json:"delete,omitempty"`
	// MoveAside has what no push has written, and is a document or in the way of a file.
	MoveAside []string `json:"moveAside,omitempty"`

	// found has the present files at the paths of this push and of the last one.
	found Manifest
}

// IsEmpty reports whether the directory has the files already.
func (c Change) IsEmpty() bool { return len(c.Write)+len(c.Delete)+len(c.MoveAside) == 0 }

func (c Change) equals(other Change) bool {
	return maps.Equal(c.found, other.found) && slices.Equal(c.Delete, other.Delete) && slices.Equal(c.MoveAside, other.MoveAside)
}

// comparison finds a Change.
type comparison struct {
	Directory
	last Manifest // of the last push

	change   Change
	aside    map[string]bool
	isFolder map[string]bool // what blocker has found, by path
}

// Compare returns what Receive would change. It changes nothing itself.
func (d Directory) Compare() (Change, error) {
	if err := d.Files.check(); err != nil {
		return Change{}, err
	}
	if _, err := os.Stat(d.Path); errors.Is(err, fs.ErrNotExist) {
		return Change{Write: slices.Sorted(maps.Keys(d.Files))}, nil
	}

	last, err := readRecord(d.Path)
	if err != nil {
		return Change{}, err
	}

	c := comparison{Directory: d, last: last, change: Change{found: Manifest{}}, aside: map[string]bool{}, isFolder: map[string]bool{}}
	for _, step := range []func() error{c.findWritten, c.findOthers, c.findDeleted, c.checkRenames} {
		if err := step(); err != nil {
			return Change{}, err
		}
	}
	return c.change, nil
}

// blocker returns the first folder of a path that is a file or a link on the disk, or "".
func (c *comparison) blocker(name string) string {
	at := "."
	for part := range strings.SplitSeq(path.Dir(name), "/") {
		if at = path.Join(at, part); at == "." || c.isFolder[at] {
			continue
		}

		info, err := os.Lstat(filepath.Join(c.Path, at))
		if err != nil {
			return "" // read reports an error other than that of a missing folder
		}
		if !info.IsDir() {
			return at
		}
		c.isFolder[at] = true
	}
	return ""
}

// read describes the entry at a path. One that is no regular file has no checksum.
func (c *comparison) read(name string) (found File, exists bool, err error) {
	file := filepath.Join(c.Path, name)
	info, err := os.Lstat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist) || c.blocker(name) != "":
		return File{}, false, nil
	case err != nil || !info.Mode().IsRegular():
		return File{}, true, err
	}

	content, err := os.OpenFile(file, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return File{}, true, err
	}
	defer content.Close()

	found, err = describe(io.Discard, content)
	c.change.found[name] = found.withMode(info.Mode())
	return c.change.found[name], true, err
}

// isPushed reports whether a file has the content that the last push has given it.
func (c *comparison) isPushed(name string, found File) bool {
	return found.Sum != "" && found.Sum == c.last[name].Sum
}

func (c *comparison) findWritten() error {
	for _, name := range slices.Sorted(maps.Keys(c.Files)) {
		found, exists, err := c.read(name)
		if err != nil {
			return err
		}
		if found == c.Files[name] {
			continue
		}

		c.change.Write = append(c.change.Write, name)
		if exists && found.Sum != c.Files[name].Sum && !c.isPushed(name, found) {
			c.aside[name] = true
		}
		if blocker := c.blocker(name); blocker != "" {
			c.aside[blocker] = true
		}
	}
	return nil
}

// findOthers finds the documents that the push lacks, and the files that would give its documents another name or hide some.
func (c *comparison) findOthers() error {
	found, err := c.Files.extrasIn(os.DirFS(c.Path), c.Filter)
	if len(found.unreadable) > 0 {
		return &fs.PathError{Op: "read", Path: filepath.Join(c.Path, found.unreadable[0]), Err: fs.ErrPermission}
	}
	if len(found.special) > 0 {
		return fmt.Errorf("%s is no regular file; remove it, or list it in your %s", filepath.Join(c.Path, found.special[0]), source.IgnoreFile)
	}

	for _, name := range []string{source.IgnoreFile, source.RevisionFile} {
		_, isSent := c.Files[name]
		if _, err := os.Lstat(filepath.Join(c.Path, name)); err == nil && !isSent {
			c.aside[name] = true
		}
	}

	for _, name := range found.documents {
		c.aside[name] = true
	}
	return err
}

// findDeleted also completes MoveAside, because a file of the last push need not be kept.
func (c *comparison) findDeleted() error {
	for _, name := range slices.Sorted(maps.Keys(c.last)) {
		if _, isSent := c.Files[name]; isSent {
			continue
		}

		found, _, err := c.read(name)
		if err != nil {
			return err
		}
		if c.isPushed(name, found) {
			c.change.Delete = append(c.change.Delete, name)
			delete(c.aside, name)
		}
	}

	c.change.MoveAside = slices.Sorted(maps.Keys(c.aside))
	return nil
}

// checkRenames fails if a rename of the change would. A push that cannot be completed would block the daemon's directory.
func (c *comparison) checkRenames() error {
	var root unix.Stat_t
	if err := unix.Stat(c.Path, &root); err != nil {
		return &fs.PathError{Op: "stat", Path: c.Path, Err: err}
	}

	isChecked := map[string]bool{}
	for _, name := range slices.Concat([]string{recordFile}, c.change.Write, c.change.Delete, c.change.MoveAside) {
		for dir := name; dir != "."; isChecked[dir] = true {
			dir = path.Dir(dir)
			folder := filepath.Join(c.Path, dir)

			var st unix.Stat_t
			if isChecked[dir] || c.blocker(dir+"/.") != "" || c.aside[dir] || unix.Stat(folder, &st) != nil || st.Mode&unix.S_IFDIR == 0 {
				continue
			}
			if st.Dev != root.Dev {
				return fmt.Errorf("%s is on another file system than %s, so a push cannot change it at once", folder, c.Path)
			}
			if err := unix.Access(folder, unix.W_OK); err != nil {
				return &fs.PathError{Op: "write", Path: folder, Err: err}
			}
		}
	}
	return nil
}
