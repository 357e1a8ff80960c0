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
	"strings"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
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
	// origins has the path in the commit of each file and submodule. It is nil unless links may have been replaced.
	origins map[string]string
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

	// The other fields are zero for a private checkout, in which all files are the agent's.
	written   *inventory
	expected  map[string]bool // the paths that the revision of the last scanFor would add
	unknown   []string        // entries whose paths are neither written nor expected; a scan does not look into them
	spareName string          // its name whenever it is a spare, so that the paths in the status stay valid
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
	owner int
}

func stampOf(st *unix.Stat_t) stamp { return stamp{st.Ino, st.Size, st.Ctim, int(st.Uid)} }

// scanFor scans the directory for a comparison with a revision.
func (c *checkout) scanFor(r *revision) error {
	c.expected = make(map[string]bool)
	for file := range r.files {
		for name := file; c.isUnknown(name); name = path.Dir(name) {
			c.expected[name] = true
		}
	}
	return c.scan(r.sha256)
}

func (c *checkout) isUnknown(name string) bool {
	return c.written != nil && !c.written.hasPath(name) && !c.expected[name]
}

// rescan repeats the last scan.
func (c *checkout) rescan() error { return c.scan(c.sha256) }

// scan updates what c knows of its directory, which a person or a power failure may have changed.
func (c *checkout) scan(useSHA256 bool) error {
	known := c.files
	if c.sha256 != useSHA256 {
		known = nil
	}

	c.files = make(map[string]checkedFile, len(known))
	c.dirs = nil
	c.unknown = nil
	c.sha256 = useSHA256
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
		if c.isUnknown(file) {
			c.unknown = append(c.unknown, file)
			continue
		}

		var st unix.Stat_t
		if err := unix.Fstatat(int(f.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(c.dir, file), err)
		}

		now := stampOf(&st)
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
	isSame := func(f checkedFile, b blob) bool { return f.blob == b }
	return c.scanFor(r) == nil && len(c.unknown) == 0 && maps.EqualFunc(c.files, r.files, isSame)
}

// copyOf returns a revision like r that reads its files from the directory.
func (c *checkout) copyOf(r *revision) *revision {
	copied := *r
	copied.read = func(ctx context.Context, files []string, write writeFunc) error {
		for i, file := range files {
			err := c.read(file, r.files[file].isLink, func(content io.Reader) error { return write(file, content) })
			if err != nil && r.read != nil && c.isReadOnly(path.Dir(file)) {
				return r.read(ctx, files[i:], write) // a container has taken over the directory
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	return &copied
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
