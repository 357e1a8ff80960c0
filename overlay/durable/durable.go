// Package durable reads and writes the files of a node's state directory, such as
// its identity, its subnets and its keys. It does not interpret the values that
// Save and Load write and read.
package durable

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"
)

// Replace atomically replaces a file, with mode 0600. Readers see either the old
// content or the new one. After Replace has returned, the new content survives a
// power cut. If writing fails, the old content stays and no temporary file is left.
func Replace(path string, content []byte) error {
	return replaceDurably(path, bytes.NewReader(content))
}

func replaceDurably(path string, content io.WriterTo) error {
	if err := replace(path, content, 0o600, (*os.File).Sync); err != nil {
		return err
	}
	d, err := os.Open(filepath.Dir(path)) // the directory has the new name, so it must be synced, too
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// WriteFile is like Replace, but takes the mode of the file. After a power cut,
// the file may have its old content.
func WriteFile(path string, content []byte, mode fs.FileMode) error {
	return replace(path, bytes.NewReader(content), mode, (*os.File).Sync)
}

// replace writes a temporary file and renames it. A path has only one writer at a
// time. The temporary name is therefore always the same, and killed writers leave
// at most one file.
func replace(path string, content io.WriterTo, mode fs.FileMode, sync func(*os.File) error) error {
	f, err := os.OpenFile(temporary(path), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // does nothing after the rename
	_, err = content.WriteTo(f)
	if err = errors.Join(err, f.Chmod(mode), sync(f), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// Remove removes a file, and the temporary file that a killed writer left. A file
// that does not exist is no error.
func Remove(path string) error {
	var errs []error
	for _, name := range []string{path, temporary(path)} {
		if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func temporary(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".new")
}

// Flush writes files and directories below dir to the disk. Concurrent calls of fsync share the commits of a journal.
func Flush(dir string, names ...string) error {
	var group errgroup.Group
	group.SetLimit(16)
	for _, name := range names {
		group.Go(func() error {
			f, err := os.Open(filepath.Join(dir, name))
			if err != nil {
				return err
			}
			return errors.Join(f.Sync(), f.Close())
		})
	}
	return group.Wait()
}

// Exists reports whether a path leads to a file or a directory.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// HasEntry is like Exists, but is also true for a symbolic link that leads nowhere.
func HasEntry(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
