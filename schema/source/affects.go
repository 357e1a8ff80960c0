package source

import (
	"errors"
	"path"
	"path/filepath"
	"strings"
)

// Affects reports whether an entry below root changes the result of Read: it is or has a document or something
// that Read refuses, or it is .poplinignore, a repository or the work of rsync.
// name has slashes, and its parents are no symbolic links.
func Affects(root, name string) bool {
	if name == ignoreFile || name == ".git" || path.Base(name) == stagingFolder {
		return true
	}

	resolved, err := filepath.Abs(root)
	if err == nil {
		resolved, err = filepath.EvalSymlinks(resolved)
	}
	if err != nil {
		return false
	}

	s := &scan{resolved: resolved, top: resolved, folders: make(map[string]folder), names: make(map[string]bool)}
	dir, _, err := s.openRoot()
	if err != nil {
		return false
	}
	defer dir.Close()

	w := &walker{root: dir, scan: s}
	info, err := dir.Lstat(name)
	if err != nil || w.readIgnoreFile() != nil {
		return false
	}

	for part := name; part != "."; part = path.Dir(part) {
		if strings.HasPrefix(path.Base(part), ".") || w.ignores(part, part != name || info.IsDir()) {
			return false
		}
	}
	return errors.Is(w.entry(name, name, stampOf(info)), ErrRefused) || len(s.files) > 0
}
