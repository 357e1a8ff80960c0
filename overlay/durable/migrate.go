package durable

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/overlay/internal/firstlayout"
)

// versioned returns the files that have a version. Sysctls is first, because its
// migration reads other files in their old layout.
func versioned() []Name {
	names := append([]Name{Sysctls}, Names()...)
	return slices.DeleteFunc(names, func(n Name) bool { return n == DamagedLedger || n == WireGuardKey })
}

// CheckVersions returns an error that wraps ErrNewer if a newer release has written a
// file of the state directory.
func CheckVersions(dir string) error {
	for _, name := range versioned() {
		if err := checkNotNewer(dir, name); err != nil {
			return err
		}
	}
	return nil
}

// Migrate rewrites the files of earlier releases in the current layout. No other process
// may use the directory. Migrate can be interrupted and repeated. It changes nothing if
// CheckVersions fails, and leaves files that it cannot read to the callers of Load.
func Migrate(dir string) error {
	if err := CheckVersions(dir); err != nil {
		return err
	}

	for _, name := range versioned() {
		if err := migrate(dir, name); err != nil {
			return fmt.Errorf("migrating the state directory: %w", err)
		}
	}
	return nil
}

func migrate(dir string, name Name) error {
	if !isCurrent(dir, name) {
		data, migrated, err := read(dir, name)
		if err != nil || !migrated {
			return nil // Load reports the error
		}
		if err := Save(dir, name, data); err != nil {
			return err
		}
	}

	// The file now includes what the first layout had in another one.
	switch name {
	case Identity:
		return Remove(filepath.Join(dir, firstlayout.GenerationFile))
	case Documents:
		archive := filepath.Join(dir, firstlayout.DocumentsFile)
		if os.Remove(archive) == nil {
			_ = os.Remove(filepath.Dir(archive)) // stays if it has files of others
		}
	}
	return nil
}

// checkNotNewer returns an error if a file was written by a newer release.
func checkNotNewer(dir string, name Name) error {
	if isCurrent(dir, name) {
		return nil
	}

	if _, _, err := read(dir, name); errors.Is(err, ErrNewer) {
		return err
	}
	return nil
}

// isCurrent reports whether a file starts like those that Save writes. It avoids
// decoding the documents, which can have many megabytes.
func isCurrent(dir string, name Name) bool {
	f, err := os.Open(name.In(dir))
	if err != nil {
		return false
	}
	defer f.Close()

	want := name.header()
	start := make([]byte, len(want))
	_, err = io.ReadFull(f, start)
	return err == nil && string(start) == want
}

// readFirstDocuments is read for the archive in which the first layout has the documents.
func readFirstDocuments(dir string) (data json.RawMessage, migrated bool, err error) {
	archive, err := os.Open(filepath.Join(dir, firstlayout.DocumentsFile))
	if err != nil {
		return nil, false, err
	}
	defer archive.Close()

	if data, err = firstlayout.ConvertDocuments(archive); err != nil {
		return nil, false, &DamagedError{archive.Name(), err}
	}
	return data, true, nil
}
