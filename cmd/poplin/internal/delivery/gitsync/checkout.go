package gitsync

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/delivery/syncstate"
)

// blob identifies the content of a file or the target of a symbolic link.
type blob struct {
	id     string // as git computes it
	isLink bool
}

// revision is a version of the source that may be installed.
type revision struct {
	id     string // the commit or digest
	name   string // of its directory
	files  map[string]blob
	sha256 bool // the IDs of the blobs are SHA-256, not SHA-1
	// warnings are in the status for as long as the revision is installed.
	warnings []syncstate.Warning
	// read calls write for each of the files, in order.
	read func(ctx context.Context, files []string, write writeFunc) error
}

type writeFunc func(file string, content io.Reader) error

// checkout is a directory of files. It remembers their IDs, so that it reads and writes only those that differ.
type checkout struct {
	dir    string
	files  map[string]checkedFile
	dirs   []string // parents first
	sha256 bool
}

type checkedFile struct {
	blob
	stamp stamp
}

// stamp changes when a file changes.
type stamp struct {
	inode uint64
	size  int64
	ctime unix.Timespec
}

// scan updates what c knows of its directory, which a person or a power failure may have changed.
func (c *checkout) scan(useSHA256 bool) error {
	known := c.files
	if c.sha256 != useSHA256 {
		known = nil
	}

	*c = checkout{dir: c.dir, files: make(map[string]checkedFile, len(known)), sha256: useSHA256}
	return c.scanDir(".", known)
}

func (c *checkout) scanDir(dir string, known map[string]checkedFile) error {
	f, err := os.Open(filepath.Join(c.dir, dir))
	if err != nil {
		return err
	}
	defer f.Close()

	names, err := f.Readdirnames(-1)
	if err != nil {
		return err
	}

	for _, name := range names {
		file := path.Join(dir, name)
		var st unix.Stat_t
		if err := unix.Fstatat(int(f.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(c.dir, file), err)
		}

		now := stamp{st.Ino, st.Size, st.Ctim}
		switch {
		case st.Mode&unix.S_IFMT == unix.S_IFDIR:
			c.dirs = append(c.dirs, file)
			if err := c.scanDir(file, known); err != nil {
				return err
			}
		case known[file].stamp == now:
			c.files[file] = known[file]
		default:
			c.files[file] = checkedFile{c.identify(file, &st), now}
		}
	}
	return nil
}

// identify returns the blob of a file. It returns the zero blob, which equals no other, if it cannot read the file.
func (c *checkout) identify(file string, st *unix.Stat_t) blob {
	isLink := st.Mode&unix.S_IFMT == unix.S_IFLNK
	if !isLink && st.Mode&unix.S_IFMT != unix.S_IFREG {
		return blob{}
	}

	hash := sha1.New()
	if c.sha256 {
		hash = sha256.New()
	}
	fmt.Fprintf(hash, "blob %d\x00", st.Size)

	err := c.read(file, isLink, func(content io.Reader) error {
		_, err := io.Copy(hash, content)
		return err
	})
	if err != nil {
		return blob{}
	}
	return blob{fmt.Sprintf("%x", hash.Sum(nil)), isLink}
}

// read passes the content of a file, or the target of a symbolic link, to use.
func (c *checkout) read(file string, isLink bool, use func(io.Reader) error) error {
	if isLink {
		target, err := os.Readlink(filepath.Join(c.dir, file))
		if err != nil {
			return err
		}
		return use(strings.NewReader(target))
	}

	f, err := os.Open(filepath.Join(c.dir, file))
	if err != nil {
		return err
	}
	defer f.Close()
	return use(f)
}

// equals reports whether the directory has exactly the files of a revision.
func (c *checkout) equals(r *revision) bool {
	return c.scan(r.sha256) == nil && maps.EqualFunc(c.files, r.files, func(f checkedFile, b blob) bool { return f.blob == b })
}

// update makes the directory equal to a revision. It returns the files and directories that it has changed.
func (c *checkout) update(ctx context.Context, r *revision) ([]string, error) {
	if err := c.scan(r.sha256); err != nil {
		return nil, err
	}

	// The names come from the source. A Root keeps them, and symbolic links among them, inside the directory.
	root, err := os.OpenRoot(c.dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	changed := make(map[string]bool)
	if err := c.removeOthers(root, r, changed); err != nil {
		return nil, err
	}

	var missing []string
	for file, want := range r.files {
		if c.files[file].blob != want {
			missing = append(missing, file)
		}
	}
	if len(missing) > 0 {
		slices.Sort(missing)
		err = r.read(ctx, missing, func(file string, content io.Reader) error {
			for dir := file; dir != "."; {
				dir = path.Dir(dir)
				changed[dir] = true
			}

			if r.files[file].isLink {
				return writeLink(root, file, content)
			}
			changed[file] = true
			return writeFile(root, file, content)
		})
	}
	return slices.Collect(maps.Keys(changed)), err
}

// removeOthers removes the files that differ from a revision, and the directories that are empty then.
// It adds their parents to changed.
func (c *checkout) removeOthers(root *os.Root, r *revision, changed map[string]bool) error {
	used := make(map[string]bool)
	for file, have := range c.files {
		if want, ok := r.files[file]; ok && want == have.blob {
			used[path.Dir(file)] = true
			continue
		}

		if err := root.Remove(file); err != nil {
			return err
		}
		changed[path.Dir(file)] = true
	}

	for _, dir := range slices.Backward(c.dirs) {
		if used[dir] {
			used[path.Dir(dir)] = true
			continue
		}

		if err := root.Remove(dir); err != nil {
			return err
		}
		delete(changed, dir)
		changed[path.Dir(dir)] = true
	}
	return nil
}

func writeFile(root *os.Root, file string, content io.Reader) error {
	if err := root.MkdirAll(path.Dir(file), 0o755); err != nil {
		return err
	}

	f, err := root.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Close())
}

func writeLink(root *os.Root, file string, content io.Reader) error {
	if err := root.MkdirAll(path.Dir(file), 0o755); err != nil {
		return err
	}

	target, err := io.ReadAll(io.LimitReader(content, unix.PathMax))
	if err != nil {
		return err
	}
	return root.Symlink(string(target), file)
}

// flush writes files and directories below dir to the disk. Concurrent calls of fsync share the commits of a journal.
func flush(dir string, names ...string) error {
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

// checkNames refuses names that lead out of a checkout, or make it look like a git repository.
func checkNames(r *revision) error {
	for file := range r.files {
		if !fs.ValidPath(strings.ToValidUTF8(file, "?")) || file == "." || strings.Contains("/"+file+"/", "/.git/") {
			return refuse(r.id, fmt.Sprintf("it has a file with the forbidden name %q", file), "remove the file")
		}
	}
	return nil
}
