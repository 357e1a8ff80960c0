// Package push has the files of `poplin push`: which ones the user's machine sends, and how a host replaces its own by them.
//
//	manifest.go  describes files by their checksums
//	list.go      finds the files that git does not ignore, and the targets of links
//	copy.go      copies them, so that the command validates exactly what it sends
//	change.go    compares them with the directory of a host
//	journal.go   changes that directory, all or nothing
//
// A host does not swap its directory for a new one. That would cut off the mounts of containers, and could not
// move the files of other programs atomically.
package push

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/poplin-net/poplin/schema/source"
)

// File describes the content of a regular file.
type File struct {
	Sum          string `json:"sha256"`
	Size         int64  `json:"size"`
	IsExecutable bool   `json:"executable,omitempty"`
	// IsPrivate says that only the owner may read it, as with a key.
	IsPrivate bool `json:"private,omitempty"`
}

func (f File) withMode(mode fs.FileMode) File {
	f.IsExecutable = mode&0o100 != 0
	f.IsPrivate = mode&0o044 == 0
	return f
}

func (f File) mode() fs.FileMode {
	mode := fs.FileMode(0o644)
	if f.IsExecutable {
		mode = 0o755
	}
	if f.IsPrivate {
		mode &= 0o700
	}
	return mode
}

// Manifest has the files of a directory by their paths.
type Manifest map[string]File

// folders returns the paths of all folders that have the files.
func (m Manifest) folders() map[string]bool {
	folders := map[string]bool{}
	for name := range m {
		for dir := path.Dir(name); dir != "." && !folders[dir]; dir = path.Dir(dir) {
			folders[dir] = true
		}
	}
	return folders
}

// check returns an error if a path is not below the directory, is in the way of another one, or is that of the journal.
func (m Manifest) check() error {
	for name := range m {
		if top, _, _ := strings.Cut(name, "/"); !fs.ValidPath(name) || name == "." || top == source.PushDir {
			return fmt.Errorf("%q is no valid name for a file", name)
		}
	}

	for name := range m.folders() {
		if _, isFile := m[name]; isFile {
			return fmt.Errorf("%q is the name of a file and of a folder", name)
		}
	}
	return nil
}

// describe copies content to a writer, and returns its checksum and size.
func describe(to io.Writer, content io.Reader) (File, error) {
	hash := sha256.New()
	size, err := io.Copy(io.MultiWriter(to, hash), content)
	return File{Sum: fmt.Sprintf("%x", hash.Sum(nil)), Size: size}, err
}

// extras are the entries of a directory that matter to a daemon, although a manifest lacks them.
type extras struct {
	documents  []string // with the links that may lead to some
	unreadable []string // folders
	special    []string // FIFOs, sockets and devices, for which a daemon refuses the directory
}

func (m Manifest) extrasIn(dir fs.FS, filter source.Filter) (found extras, err error) {
	folders := m.folders()

	err = fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error {
		_, isSent := m[name]

		switch {
		case errors.Is(err, fs.ErrPermission):
			found.unreadable = append(found.unreadable, name)
		case err != nil || name == ".":
			return err
		case isSent || strings.HasPrefix(entry.Name(), ".") || filter.Ignores(name, entry.IsDir()):
			if entry.IsDir() {
				return fs.SkipDir
			}
		case entry.IsDir() || folders[name]:
		case source.IsDocument(name) || entry.Type() == fs.ModeSymlink && !isFile(dir, name):
			found.documents = append(found.documents, name)
		case entry.Type()&^fs.ModeSymlink != 0:
			found.special = append(found.special, name)
		}
		return nil
	})
	return found, err
}

// isFile reports whether a link leads to something that cannot be a folder of documents.
func isFile(dir fs.FS, name string) bool {
	info, err := fs.Stat(dir, name)
	return err == nil && !info.IsDir()
}
