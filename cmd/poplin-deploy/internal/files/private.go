package files

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/overlay/durable"
)

// privateMode is the Entry.Mode of a decrypted file.
const privateMode fs.FileMode = 0o600

// IsPrivate reports whether an entry is a decrypted file.
func (e Entry) IsPrivate() bool { return e.Mode == privateMode }

// SavePrivate writes a decrypted file into a directory for Dir.Decrypted, and returns its entry.
func SavePrivate(dir string, content []byte) (Entry, error) {
	e := Entry{ID: textIDs(string(content))[1], Mode: privateMode}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return e, err
	}
	return e, durable.Replace(filepath.Join(dir, e.ID), content)
}

// leaves reports whether a file that git no longer has stays, and belongs to the host from then on. A decrypted env file may be one
// that the host had before, and without it a service could fall back to its default password.
func (d Dir) leaves(name string, written Entry) bool {
	return slices.Contains(d.HostFiles, name) || (written.IsPrivate() && (d.Decrypted == "" || sops.IsEnvFile(name)))
}

// copyPrivate writes the content of a private entry.
func (d Dir) copyPrivate(e Entry, to *os.File) error {
	from, err := openRoot(d.Decrypted)
	if err != nil {
		return err
	}
	defer from.Close()

	return from.copyBlob(e.ID, e.ID, to)
}

// Conceal keeps the host's users from reading the private files of want and of the last update, except for some.
// An owner and a group that a person has chosen keep their access.
func (d Dir) Conceal(want List, except []string) error {
	in, err := d.load()
	if err != nil {
		return err
	}

	var names []string
	for _, list := range []List{want, in.Files, in.Pending} {
		names = append(names, slices.DeleteFunc(list.names(), func(name string) bool {
			return !list[name].IsPrivate() || slices.Contains(except, name)
		})...)
	}

	return d.changeModes(names, func(mode fs.FileMode) fs.FileMode {
		if mode&0o004 == 0 {
			return mode
		}
		return mode & 0o700
	})
}

// Share makes files readable for all who reach them.
func (d Dir) Share(names []string) error {
	return d.changeModes(names, func(mode fs.FileMode) fs.FileMode { return mode | 0o044 })
}

// changeModes skips the names that are no regular files.
func (d Dir) changeModes(names []string, change func(fs.FileMode) fs.FileMode) error {
	dir, err := makeRoot(d.Path)
	if err != nil {
		return err
	}
	defer dir.Close()

	for _, name := range names {
		f, info, err := dir.openRegular(name, maxFile)
		if isAbsent(err) || errors.Is(err, errNotRegular) {
			continue
		} else if err != nil {
			return err
		}

		if mode := change(info.Mode().Perm()); mode != info.Mode().Perm() {
			err = cmp.Or(f.Chmod(mode), f.Sync())
		}
		if err := cmp.Or(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}
