package files

import (
	"cmp"
	"errors"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"
)

const (
	// currentLink leads from the directory of `poplin sync` to a checkout, which is named after its commit.
	currentLink = "current"
	// lfsPointerStart starts the file that Git LFS commits in place of the content.
	lfsPointerStart = "version https://git-lfs.github.com/spec/"
	// writers is the number of files that are written at once. Concurrent calls of fsync share the commits of a journal.
	writers = 16
)

// ErrSuperseded means that the checkout has lost files of a Commit to a newer one.
var ErrSuperseded = errors.New("a newer commit has replaced the files")

// Copy writes the files of List(path) to dir, which must be missing or empty, and flushes them. It removes dir if it fails.
// The files are readable by all, as in a clone, so the parent of dir should be private.
// Copy still succeeds after sync has moved on, as long as these files have not changed.
func (c *Commit) Copy(path, dir string) error {
	origins, err := c.origins(path)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return err
	}
	to, err := makeRoot(dir)
	if err != nil {
		return err
	}
	defer to.Close()

	if names, _ := to.Readdirnames(1); len(names) > 0 {
		return &os.PathError{Op: "copy to", Path: dir, Err: os.ErrExist}
	}
	if err = c.copyAll(origins, to); err == nil {
		return nil
	}

	_ = os.RemoveAll(dir) // the first error is the cause
	if checkout, linkErr := os.Readlink(filepath.Join(c.dir, currentLink)); linkErr == nil && filepath.Base(checkout) != c.ID {
		return ErrSuperseded
	}
	return explainFullDisk(err, dir)
}

func (c *Commit) copyAll(origins map[string]string, to root) error {
	checkout, err := c.openCheckout()
	if err != nil {
		return err
	}
	defer checkout.Close()

	names := slices.Sorted(maps.Keys(origins))
	for _, name := range names {
		if err := to.mkdirAll(path.Dir(name)); err != nil {
			return err
		}
	}

	err = forEach(names, func(name string) error {
		origin := origins[name]
		if c.entry(origin).isLink() {
			return to.symlink(c.files[origin].Target, name)
		}
		return to.create(name, func(f *os.File) error { return c.copyFile(checkout, origin, f) })
	})
	if err != nil {
		return err
	}
	return to.flushParents(names)
}

func (c *Commit) openCheckout() (root, error) {
	dir, err := openRoot(c.dir)
	if err != nil {
		return root{}, err
	}
	defer dir.Close()

	checkout, err := dir.readlink(currentLink)
	if err != nil {
		return root{}, err
	}
	return dir.openDir(checkout)
}

func (c *Commit) copyFile(checkout root, name string, to *os.File) error {
	switch err := checkout.copyBlob(name, c.files[name].ID, to); {
	case isAbsent(err) || errors.Is(err, errNotRegular) || errors.Is(err, errDiffers):
		return c.refuseChanged(name)
	case errors.Is(err, errTooLarge):
		return refuse(name+" is larger than 2 GiB", "put it into an image or a volume")
	case err != nil:
		return err
	}

	start := make([]byte, len(lfsPointerStart))
	if _, err := to.ReadAt(start, 0); err == nil && string(start) == lfsPointerStart {
		return refuse("hosts get a pointer of Git LFS instead of the content of "+name, "run `git lfs untrack` and `git add --renormalize`")
	}
	return to.Chmod(c.files[name].Mode)
}

func (c *Commit) refuseChanged(name string) error {
	return refuse(filepath.Join(c.dir, currentLink, name)+" is not as in the commit",
		"stop what writes to it, and run `poplin sync now`")
}

// forEach calls write concurrently. It returns the error of the first item that has one, so that a retry reports the same.
func forEach[T any](items []T, write func(T) error) error {
	var group errgroup.Group
	group.SetLimit(writers)

	errs := make([]error, len(items))
	for i, item := range items {
		group.Go(func() error {
			errs[i] = write(item)
			return errs[i]
		})
	}

	_ = group.Wait() // its error is the first in time
	return cmp.Or(errs...)
}
