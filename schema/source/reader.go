package source

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"maps"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/schema"
)

// errOpen follows the name of a document that a stalled copy may have left incomplete.
var errOpen = errors.New("is open for writing; let its program finish, or end that program and write the file again")

// reader reads the files of a scan. It caches contents by stamp, so that only
// changed files are read again.
type reader struct {
	cache map[string]cached
	reads int // files opened so far
	// awaitsWriters makes a read fail with errOpen while a changed document is open for writing.
	awaitsWriters bool
	checkLink     LinkCheck // nil except for ReadInClone
}

// cached is a file that was read. Trees share its path and content, so that two
// trees are quick to compare.
type cached struct {
	stamp stamp
	file  schema.File
	sum   [sha256.Size]byte // of the content
	// racy: the file may have changed since without a change of its stamp.
	racy bool
}

func newReader() *reader { return &reader{cache: make(map[string]cached)} }

// snapshot scans the directory and reads its files.
func (r *reader) snapshot(root string) (Tree, *scan, error) {
	scanRoot := func() *scan { return scanWith(root, r.checkLink, nil) }
	before := scanRoot()
	if before.err != nil {
		return Tree{Warnings: before.warnings, Unsafe: before.unsafe}, before, before.err
	}
	tree, err := r.read(root, before, scanRoot)
	return tree, before, err
}

// read reads the files of a scan. It returns ErrUnstable if scanAgain, which it calls
// afterwards, shows that the directory has changed.
func (r *reader) read(root string, s *scan, scanAgain func() *scan) (Tree, error) {
	dir, st, err := s.openRoot()
	if err != nil {
		return Tree{}, walkError(".", err)
	}
	defer dir.Close()
	if st.id != s.rootID {
		return Tree{}, fmt.Errorf("%w: %s was replaced while it was read", ErrUnstable, root)
	}
	tree := Tree{Root: root, Resolved: s.resolved, Files: make([]schema.File, 0, len(s.files))}
	digest := newDigester()
	for _, d := range s.files {
		c, ok := r.cache[d.path]
		if !ok || c.racy || c.stamp != d.stamp {
			if c, err = r.file(dir, d); err != nil {
				return Tree{}, err
			}
			r.cache[d.path] = c
		}
		tree.Files = append(tree.Files, c.file)
		digest.add(d.path, c.sum)
	}
	r.keepOnly(s.files)
	if !scanAgain().same(s) {
		return Tree{}, fmt.Errorf("%w: %s changed while it was read", ErrUnstable, root)
	}
	tree.Digest = digest.String()
	tree.Warnings = s.warnings
	tree.Unsafe = s.unsafe
	tree.Shared = s.shared
	tree.Dangling = s.dangling
	tree.Revision = cmp.Or(s.revision, tree.Digest)
	if s.revision == s.git.hash {
		tree.Branch = s.git.branch
	}
	return tree, nil
}

// keepOnly removes other files from the cache, which has all of these. They are sorted by path.
func (r *reader) keepOnly(files []document) {
	if len(r.cache) == len(files) {
		return
	}

	maps.DeleteFunc(r.cache, func(path string, _ cached) bool {
		_, found := slices.BinarySearchFunc(files, path, func(d document, path string) int { return cmp.Compare(d.path, path) })
		return !found
	})
}

// file reads one document. The document may have been replaced since the scan: a
// symbolic link cannot lead out of the root, and a FIFO does not block.
func (r *reader) file(dir *os.Root, d document) (cached, error) {
	r.reads++
	f, err := dir.OpenFile(d.real, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return cached{}, walkError(d.path, err)
	}
	defer f.Close()
	if err := d.checkStamp(f); err != nil {
		return cached{}, err
	}
	at := time.Now()
	content := make([]byte, d.stamp.size)
	if _, err := io.ReadFull(f, content); err == io.EOF || err == io.ErrUnexpectedEOF {
		return cached{}, fmt.Errorf("%w: %s was shortened while it was read", ErrUnstable, d.path)
	} else if err != nil {
		return cached{}, walkError(d.path, err)
	}

	file := schema.File{Path: d.path, Content: content}
	if old, ok := r.cache[d.path]; ok && bytes.Equal(old.file.Content, content) {
		file = old.file // so that only one copy stays in memory
	} else if r.awaitsWriters && hasWriter(f) {
		return cached{}, fmt.Errorf("%s %w", d.path, errOpen)
	}
	return cached{d.stamp, file, sha256.Sum256(content), d.stamp.racy(at)}, d.checkStamp(f)
}

// checkStamp returns ErrUnstable unless an open file is the document as it was scanned.
func (d document) checkStamp(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return walkError(d.path, err)
	}
	if stampOf(info) != d.stamp {
		return fmt.Errorf("%w: %s changed while it was read", ErrUnstable, d.path)
	}
	return nil
}

// distrust makes the next read open every file.
func (r *reader) distrust() {
	for path, c := range r.cache {
		c.racy = true
		r.cache[path] = c
	}
}

// racy reports whether a file of the last read may have changed since without a
// change of its stamp.
func (r *reader) racy() bool {
	for _, c := range r.cache {
		if c.racy {
			return true
		}
	}
	return false
}

// Digest returns the digest of a tree. For each file, in order of the paths, it
// hashes the length of the path (8 bytes, big endian), the path, and the SHA-256 of
// the content.
func Digest(files []schema.File) string {
	d := newDigester()
	for _, f := range files {
		d.add(f.Path, sha256.Sum256(f.Content))
	}
	return d.String()
}

// digester computes the result of Digest from the sums of the files.
type digester struct {
	hash   hash.Hash
	buffer []byte
}

func newDigester() *digester { return &digester{hash: sha256.New()} }

func (d *digester) add(path string, sum [sha256.Size]byte) {
	d.buffer = binary.BigEndian.AppendUint64(d.buffer[:0], uint64(len(path)))
	d.buffer = append(append(d.buffer, path...), sum[:]...)
	_, _ = d.hash.Write(d.buffer) // a hash never fails
}

func (d *digester) String() string { return fmt.Sprintf("sha256:%x", d.hash.Sum(nil)) }
