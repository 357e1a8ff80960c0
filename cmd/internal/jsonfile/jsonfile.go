// Package jsonfile reads and writes the JSON files in which the programs beside the daemon keep their state.
// It tells missing, damaged and newer files apart. What follows from each is up to the caller.
package jsonfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/poplin-net/poplin/overlay/durable"
)

// Versioned is a pointer to the content of a file. Versions begin at 1.
type Versioned interface {
	// Versions returns the version of the content, and the newest one that this release reads.
	Versions() (saved, newest int)
}

// VersionError says that this release cannot read the version of a file.
type VersionError struct{ Saved, Newest int }

func (e VersionError) Error() string {
	return fmt.Sprintf("this release does not know version %d", e.Saved)
}

// IsNewer reports whether an error is about the file of a newer release.
func IsNewer(err error) bool {
	e, ok := errors.AsType[VersionError](err)
	return ok && e.Saved > e.Newest
}

// Decode decodes content into a value, which may have defaults. A newer version is a VersionError even if other fields do not fit.
func Decode(content []byte, value Versioned) error {
	err := json.Unmarshal(content, value)
	if saved, newest := value.Versions(); saved > newest || (err == nil && saved < 1) {
		return VersionError{saved, newest}
	}
	return err
}

// Load reads a file and decodes it. A missing file is no error. If isRead is true, an error is about the content.
func Load(path string, value Versioned) (isRead bool, err error) {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, Decode(content, value)
}

// Save is like Replace, but creates a missing directory.
func Save[T any](path string, value T) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return Replace(path, value)
}

// SaveHint is like Save for a file whose last change may be lost in a power cut. That spares one sync of the disk.
func SaveHint[T any](path string, value T) error {
	content, err := json.Marshal(value)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(path, content, 0o600)
}

// Replace writes a file atomically and durably. Only its owner may read it.
func Replace[T any](path string, value T) error {
	content, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return durable.Replace(path, content)
}
