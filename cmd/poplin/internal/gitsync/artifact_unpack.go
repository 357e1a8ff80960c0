package gitsync

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// The limits of an artifact. docs/reference/sync.md states them.
const (
	maxArtifactSize    = 512 << 20 // of the layer, of the archive in it, and of all files together
	maxArtifactEntries = 100_000   // files and directories
	maxArtifactPath    = 1024      // in bytes
)

var (
	errTooLarge       = fmt.Errorf("it has more than %d MiB", maxArtifactSize>>20)
	errTooManyEntries = fmt.Errorf("it has more than %d files and directories", maxArtifactEntries)
)

// unpacker writes the files of an archive that are below one of its directories. It creates only regular files and directories.
type unpacker struct {
	root  *os.Root // is empty at first
	below string   // "." for all files

	size    int64           // of the files so far
	entries int             // so far, including the parents that the archive does not list
	dirs    map[string]bool // those that exist
}

// unpack extracts the part of a tar.gz archive that is below a directory into the new directory dir. An error of
// this host is a *fs.PathError or that of ctx. Any other error describes a fault of the archive.
func unpack(ctx context.Context, layer io.Reader, below, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	plain, err := gzip.NewReader(layer)
	if err != nil {
		return fmt.Errorf("its first layer is no tar.gz archive: %w", err)
	}
	limited := &io.LimitedReader{R: plain, N: maxArtifactSize + 1}
	archive := tar.NewReader(limited)

	u := unpacker{root: root, below: below, dirs: map[string]bool{".": true}}
	for ctx.Err() == nil {
		header, err := archive.Next()
		if err == nil {
			err = u.extract(header, archive)
		}

		switch {
		case limited.N == 0:
			return errTooLarge
		case err == io.EOF:
			return nil
		case errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF):
			return fmt.Errorf("its archive is damaged: %w", err)
		case err != nil:
			return err
		}
	}
	return context.Cause(ctx)
}

func (u *unpacker) extract(header *tar.Header, content io.Reader) error {
	name := path.Clean(header.Name)
	switch {
	case header.Typeflag == tar.TypeXGlobalHeader: // `git archive` writes one
		return nil
	case !filepath.IsLocal(name):
		return fmt.Errorf("it has a file with the forbidden name %.100q", header.Name)
	case u.below != "." && !strings.HasPrefix(name+"/", u.below+"/"):
		return nil
	case len(name) > maxArtifactPath:
		return fmt.Errorf("the path %.100q… has more than %d bytes", name, maxArtifactPath)
	case header.Typeflag == tar.TypeDir:
		return u.makeDir(name)
	case header.Typeflag != tar.TypeReg:
		return fmt.Errorf("%q is a link or a special file", name)
	case header.Size > maxArtifactSize-u.size: // a sparse file is larger than its part of the archive
		return errTooLarge
	}
	u.size += header.Size

	if err := u.makeDir(path.Dir(name)); err != nil {
		return err
	}
	if err := u.countEntry(); err != nil {
		return err
	}

	mode := fs.FileMode(0o644)
	if header.Mode&0o100 != 0 {
		mode = 0o755
	}
	file, err := u.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return explainExisting(name, err)
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Close())
}

// makeDir creates a directory and its parents, unless they exist.
func (u *unpacker) makeDir(name string) error {
	if u.dirs[name] {
		return nil
	}

	if err := u.makeDir(path.Dir(name)); err != nil {
		return err
	}
	if err := u.countEntry(); err != nil {
		return err
	}
	u.dirs[name] = true
	return explainExisting(name, u.root.Mkdir(name, 0o755))
}

func (u *unpacker) countEntry() error {
	if u.entries++; u.entries > maxArtifactEntries {
		return errTooManyEntries
	}
	return nil
}

// explainExisting blames the archive if err says that a name is taken. It returns any other err as it is.
func explainExisting(name string, err error) error {
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("it has %q twice", name)
	}
	return err
}
