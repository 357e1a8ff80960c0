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
	id           string // as git computes it
	isLink       bool
	isExecutable bool
}

// revision is a version of the source that may be installed.
type revision struct {
	id     string // the commit or digest
	name   string // of its directory
	files  map[string]blob
	sha256 bool // the IDs of the blobs are SHA-256, not SHA-1
	signed bool // a trusted key has signed it
	// submodules are the paths of those below the synced path. They are not among the files.
	submodules []string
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
			if err := c.scanDir(file, known); errors.Is(err, fs.ErrPermission) {
				c.files[file] = checkedFile{} // a container has created it, and it must not hide the other files
			} else if err != nil {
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
	return blob{fmt.Sprintf("%x", hash.Sum(nil)), isLink, !isLink && st.Mode&unix.S_IXUSR != 0}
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

// isForeign reports whether the agent cannot remove an entry that the last scan has found, as when a container has created it.
func (c *checkout) isForeign(file string) bool {
	return slices.Contains(c.dirs, file) || unix.Access(filepath.Join(c.dir, path.Dir(file)), unix.W_OK) == unix.EACCES
}

// equalsButForForeign reports whether the directory has all files of a revision, and besides them only foreign ones.
func (c *checkout) equalsButForForeign(r *revision) bool {
	if c.scan(r.sha256) != nil {
		return false
	}

	for file, want := range r.files {
		if c.files[file].blob != want {
			return false
		}
	}
	for file := range c.files {
		if _, wanted := r.files[file]; !wanted && !c.isForeign(file) {
			return false
		}
	}
	return true
}

// copyOf returns a revision like r that reads its files from the directory.
func (c *checkout) copyOf(r *revision) *revision {
	copied := *r
	copied.read = func(_ context.Context, files []string, write writeFunc) error {
		for _, file := range files {
			if err := c.read(file, r.files[file].isLink, func(content io.Reader) error { return write(file, content) }); err != nil {
				return err
			}
		}
		return nil
	}
	return &copied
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
