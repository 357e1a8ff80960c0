package containers

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Detached is the directory in which a plugin marks the containers that it has detached
// while no daemon answered. Each mark is an empty file.
type Detached string

// DetachedIn returns the marks in a run directory.
func DetachedIn(runDir string) Detached { return Detached(filepath.Join(runDir, "detached")) }

// Mark marks a container. Without a run directory it does nothing: no daemon has run since
// the host booted, so the container is not attached.
func (d Detached) Mark(id string) error {
	err := os.Mkdir(string(d), 0o700)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return os.WriteFile(filepath.Join(string(d), markName(id)), nil, 0o600)
}

// Clear removes all marks.
func (d Detached) Clear() error { return os.RemoveAll(string(d)) }

// names returns the names of the marks.
func (d Detached) names() (map[string]bool, error) {
	entries, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	out := map[string]bool{}
	for _, e := range entries {
		out[e.Name()] = true
	}
	return out, err
}

// remove removes the mark with a name, if it exists.
func (d Detached) remove(name string) error {
	if err := os.Remove(filepath.Join(string(d), name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// markName returns the name of a container's mark. The ID itself need not be a valid file name.
func markName(id string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(id))) }
