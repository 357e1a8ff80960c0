// Package source reads the source directory: a tree of documents that another
// program (git, rsync, git-sync, an editor) may write to at the same time.
//
// The package returns only complete versions of the tree. A version is complete if
// nothing changed while it was read (inodes, sizes, ctimes, targets of symbolic
// links), neither git, rsync nor `poplin push` is at work, no changed document is
// open for writing, and nothing was written for a quiet period.
// Events only trigger a scan; changes are always found by scanning.
// The ctime is compared, not the mtime, because rsync, cp -p and touch set mtimes.
//
// Replacing a symbolic link on the root's path is atomic. It needs no quiet
// period, because the link's new target was complete before. Neither does a tree
// that the caller declares complete with Watcher.ReadNow.
package source

import (
	"errors"

	"github.com/poplin-net/poplin/schema"
)

// Errors of the directory as a whole. All errors of this package wrap one of them
// and name the path.
var (
	// ErrMissing: the root, or the target of a symbolic link on its path, does
	// not exist.
	ErrMissing = errors.New("missing directory")
	// ErrEmpty: the root exists but has no *.yaml, *.yml or *.json file.
	ErrEmpty = errors.New("empty directory")
	// ErrUnstable: the tree changed each time that it was read.
	ErrUnstable = errors.New("directory still changing")
	// ErrRefused: the tree contains something that is not allowed or cannot be
	// read. Not allowed are symbolic links out of the root, FIFOs, sockets,
	// devices, and files or trees that are too large.
	ErrRefused = errors.New("cannot read directory")
)

// Limits of a tree. Larger ones are rejected.
const (
	MaxFile    = 8 << 20  // bytes of one file
	MaxTree    = 64 << 20 // bytes of all files
	maxEntries = 200_000  // files, folders and links
)

// Tree is a complete version of the directory. It is immutable. The contents of
// unchanged files are shared with the previous version.
type Tree struct {
	Root     string        `json:"root"`     // as configured
	Resolved string        `json:"resolved"` // after resolving symbolic links
	Files    []schema.File `json:"files"`    // sorted by path
	// Revision is the name of the version: a commit hash, the first line of a
	// .revision file, or the digest.
	Revision string `json:"revision"`
	// Branch is the git branch that is checked out. It is "" if HEAD is detached
	// or there is no repository.
	Branch string `json:"branch,omitempty"`
	// Digest is "sha256:" and a hexadecimal hash of the paths and contents of
	// all files.
	Digest string `json:"digest"`
	// Warnings are about files that have no effect, or not the one that they seem to have. They are not saved.
	Warnings schema.Diagnostics `json:"-"`
	// Unsafe are the errors about restrictions in files that are not read. Like those of schema.Config.Unsafe, they fail
	// checks and reject no tree. They are not saved.
	Unsafe schema.Diagnostics `json:"-"`
	// Dangling are the symbolic links that lead nowhere and are skipped, as "NAME -> TARGET".
	Dangling []string `json:"-"`
	// Shared are the targets of the links that ReadInClone has followed out of the root, relative to the top of the clone.
	Shared []string `json:"-"`
}

// Label returns the revision in a short form, with the branch if there is one:
// main@4f2c9e1, 4f2c9e1, v1.2.3 or sha256:0123456789ab.
func (t Tree) Label() string {
	short := shortRevision(t.Revision)
	if t.Branch == "" {
		return short
	}
	return t.Branch + "@" + short
}

// SameVersion reports whether two trees have the same content, revision, branch
// and location.
func (t Tree) SameVersion(o Tree) bool {
	return t.Digest == o.Digest && t.Revision == o.Revision && t.Branch == o.Branch && t.Root == o.Root && t.Resolved == o.Resolved
}

// readAttempts is how often Read reads a tree that keeps changing.
const readAttempts = 5

// Read reads the directory once. The tree did not change while it was read, but
// Read does not wait for a quiet period and ignores locks of other tools. Checks of
// a private checkout need neither, and a git hook runs while git holds its lock.
// With an error, the tree has at most Warnings and Unsafe.
func Read(root string) (Tree, error) { return newReader().readStable(root) }

func (r *reader) readStable(root string) (Tree, error) {
	var err error
	for range readAttempts {
		var tree Tree
		if tree, _, err = r.snapshot(root); !errors.Is(err, ErrUnstable) {
			return tree, err
		}
	}
	return Tree{}, err
}
