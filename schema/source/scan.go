package source

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
)

// scan is the state of the directory at one moment, without file contents.
type scan struct {
	resolved string
	top      string // the real path beneath which links may lead: resolved, or the clone for ReadInClone
	rootID   id
	linked   bool // a symbolic link is on the path of the root
	entries  []entry
	files    []document
	warnings schema.Diagnostics
	unsafe   schema.Diagnostics
	newest   entry  // the entry with the newest ctime
	busy     string // the lock of git, or ""
	pushing  bool   // PushReady existed before or after the walk
	git      head
	revision string // from a link, a file or git; "" if there is none
	err      error  // ErrMissing, ErrEmpty, ErrUnstable, ErrRefused

	checkLink LinkCheck // nil except for ReadInClone
	listings  listings  // nil except for a Watcher
	shared    []string  // see Tree
	dangling  []string  // see Tree

	folders map[string]folder // to watch, by real path
	names   map[string]bool   // real paths outside of the tree whose events matter

	// Where rsync may be at work, by paths below the root without symbolic links.
	temporary []string // files with the name of a temporary one
	staging   []string // folders of --delay-updates
	skipped   []string // hidden and ignored folders
}

// document is a file to read.
type document struct {
	path  string // in the tree
	real  string // below the top, without symbolic links
	stamp stamp
}

// folder is a folder to watch.
type folder struct {
	id id
	// required is false for folders that only lead to plain folders. They are
	// rarely renamed, and an unprivileged user cannot watch some of them.
	required bool
}

// scanRoot resolves the root and walks it. Errors are in the err field of the
// result. It has the folders to watch even then.
func scanRoot(root string) *scan { return scanWith(root, nil, nil) }

// scanWith is scanRoot, or its counterpart for ReadInClone if checkLink is not nil. It uses and fills known.
func scanWith(root string, checkLink LinkCheck, known listings) *scan {
	s := &scan{checkLink: checkLink, listings: known, folders: make(map[string]folder), names: make(map[string]bool)}
	abs, err := filepath.Abs(root)
	if err != nil {
		s.err = fmt.Errorf("%w: %s: %w", ErrMissing, root, err)
		return s
	}
	resolved, lookups, err := resolve("/", abs)
	s.watchLookups(lookups)
	for _, step := range lookups {
		s.linked = s.linked || step.link != ""
	}
	if err != nil {
		s.err = rootError(root, lookups, err)
		return s
	}
	if n := len(lookups); n > 0 && !lookups[n-1].stamp.isDir() {
		s.err = fmt.Errorf("%w: %s is not a folder", ErrRefused, root)
		return s
	}
	s.resolved = resolved
	s.top = resolved
	if checkLink != nil {
		s.top = findClone(resolved)
	}
	s.notePush()
	s.err = walk(s)
	s.notePush()
	if s.err != nil {
		s.err = fmt.Errorf("%w (in %s)", s.err, root)
		return s
	}
	s.git = findGit(s)
	s.revision = findRevision(s, lookups)
	if len(s.files) == 0 {
		s.err = fmt.Errorf("%w: no *.yaml, *.yml or *.json file in %s", ErrEmpty, root)
	}
	return s
}

// rootError returns the error for a root that cannot be resolved.
func rootError(root string, lookups []lookup, err error) error {
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("%w: %s: %w", ErrRefused, root, err)
	}
	for _, step := range slices.Backward(lookups) {
		if step.link != "" {
			return fmt.Errorf("%w: %s: dangling symbolic link %s → %s", ErrMissing, root,
				filepath.Join(step.dir, step.name), step.link)
		}
	}
	return fmt.Errorf("%w: %s does not exist", ErrMissing, root)
}

// watchLookups requests events for all names that were looked up.
func (s *scan) watchLookups(lookups []lookup) {
	for _, step := range lookups {
		s.watchName(step.dir, step.dirID, step.name, !step.stamp.isDir())
	}
}

// watchName requests events for one name in a folder.
func (s *scan) watchName(dir string, dirID id, name string, required bool) {
	s.folders[dir] = folder{dirID, required || s.folders[dir].required}
	s.names[filepath.Join(dir, name)] = true
}

// concerns reports whether an event for a path may change the result of a scan.
func (s *scan) concerns(path string) bool {
	name, inTree := relativeTo(s.resolved, path)
	return s.names[path] || s.resolved != "" && inTree && !strings.HasPrefix(name, PushDir+"/")
}

// add records an entry of the tree.
func (s *scan) add(e entry) error {
	if len(s.entries) >= maxEntries {
		return fmt.Errorf("%w: %s: more than %d files and folders; list those that Poplin does not need in %s",
			ErrRefused, e.path, maxEntries, ignoreFile)
	}
	s.entries = append(s.entries, e)
	if e.stamp.ctime > s.newest.stamp.ctime {
		s.newest = e
	}
	return nil
}

// same reports whether nothing changed between two scans, as far as stamps show.
func (s *scan) same(o *scan) bool {
	return o != nil && s.resolved == o.resolved && s.rootID == o.rootID &&
		s.revision == o.revision && s.git == o.git &&
		errorText(s.err) == errorText(o.err) && slices.Equal(s.entries, o.entries) &&
		slices.Equal(s.warnings, o.warnings) && slices.Equal(s.unsafe, o.unsafe)
}

// sameRoot reports whether the path of the root resolves to the same folder.
func (s *scan) sameRoot(o *scan) bool { return s.resolved == o.resolved && s.rootID == o.rootID }

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// openRoot opens the top. Files are opened only beneath it.
func (s *scan) openRoot() (*os.Root, stamp, error) {
	root, err := os.OpenRoot(s.top)
	if err != nil {
		return nil, stamp{}, err
	}
	info, err := root.Stat(".")
	if err != nil {
		_ = root.Close()
		return nil, stamp{}, err
	}
	return root, stampOf(info), nil
}

// id identifies an inode, independent of its name.
type id struct{ dev, ino uint64 }

// stamp changes whenever the content or the attributes of an inode change, within
// the granularity of ctime (4 ms, or less since Linux 6.13).
type stamp struct {
	id    id
	mode  uint32 // inode(7)
	size  int64
	ctime int64 // nanoseconds since 1970
}

// stampOf returns the stamp in the result of Lstat.
func stampOf(info fs.FileInfo) stamp {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return stamp{}
	}
	return stamp{id{uint64(st.Dev), st.Ino}, uint32(st.Mode), st.Size, changeTime(st)}
}

// stampAt returns the stamp of a name in an open folder. It does not follow links.
func stampAt(folder *os.File, name string) (stamp, error) {
	var st unix.Stat_t
	err := unix.Fstatat(int(folder.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW)
	return stamp{id{uint64(st.Dev), st.Ino}, uint32(st.Mode), st.Size, time.Unix(st.Ctim.Unix()).UnixNano()}, err
}

func (s stamp) isDir() bool  { return s.mode&unix.S_IFMT == unix.S_IFDIR }
func (s stamp) isFile() bool { return s.mode&unix.S_IFMT == unix.S_IFREG }

// racyAge is the minimum age of a ctime for which a later write is sure to change
// it. It is well above the coarsest clock tick.
const racyAge = 100 * time.Millisecond

// racy reports whether a file with this stamp, read at the given time, may have
// changed since without a change of its stamp.
func (s stamp) racy(read time.Time) bool {
	return read.UnixNano()-s.ctime < int64(racyAge)
}

// entry is a file, a folder or a symbolic link of the tree.
type entry struct {
	path   string // relative to the root
	target string // target of a symbolic link
	stamp  stamp
}
