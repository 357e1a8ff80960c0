package inventory

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/places"
)

// measure sets Content and IsLost. It leaves read-only mounts alone, because the project cannot have put data there.
// mayEmpty says that the project's services may have deleted their own files.
func (m *Mount) measure(p Project, mayEmpty bool) {
	m.IsLost = false
	_, err := os.Stat(m.Dir)

	switch {
	case m.ReadOnly:
	case m.IsRuntime():
		m.Content = Empty
	case m.Remote:
		m.Content = Filled // only a container could look
	case errors.Is(err, fs.ErrNotExist):
		// Release 0.5.0 has recorded no content, so its missing volumes may have had data.
		if m.IsLost = m.Content == Filled || (m.Content == "" && m.Place.Kind() != places.Path); !m.IsLost {
			m.Content = Empty
		}
	case m.Content == Empty && p.IsCommitted == nil && places.IsBelow(Resolve(p.Dir), m.Dir):
		// The files of a removed project can no longer be told from those of git.
	case HasFiles(m.Dir, p.IsCommitted):
		m.Content = Filled
	case m.Content == Filled && !mayEmpty:
		m.IsLost = true // as on a disk that is not mounted
	default:
		m.Content = Empty
	}
}

// HasFiles reports whether a directory has a file or a link that is not committed, or may have one. isCommitted may be nil.
func HasFiles(dir string, isCommitted func(path string) bool) bool {
	return walkFiles(dir, isCommitted, func(string, fs.DirEntry) error { return fs.ErrExist }) != nil
}

// FirstUncopied returns a file below original that is not committed, and that dir lacks, or has in another size or older.
// So a place that the project has left earlier is no copy. It returns "" if there is no such file. dir may be below original.
func FirstUncopied(dir, original string, isCommitted func(path string) bool) (name string) {
	err := walkFiles(original, isCommitted, func(path string, entry fs.DirEntry) error {
		if places.IsBelow(original, dir) && places.IsBelow(dir, path) {
			return nil
		}

		name = path
		want, errWant := entry.Info()
		got, errGot := os.Lstat(dir + strings.TrimPrefix(path, original))
		if err := cmp.Or(errWant, errGot); err != nil {
			return err
		}

		// Some ways to copy keep only whole seconds.
		isOlder := got.ModTime().Before(want.ModTime()) && !got.ModTime().Equal(want.ModTime().Truncate(time.Second))
		if got.Size() != want.Size() || (isOlder && want.Mode().IsRegular()) {
			return fs.ErrNotExist
		}
		return nil
	})

	if err == nil {
		return ""
	}
	return cmp.Or(name, original)
}

// walkFiles visits the files and links that may be data, until the first error.
func walkFiles(dir string, isCommitted func(path string) bool, visit func(string, fs.DirEntry) error) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case !entry.Type().IsRegular() && entry.Type() != fs.ModeSymlink, isCommitted != nil && isCommitted(path):
			return nil
		}
		return visit(path, entry)
	})
}
