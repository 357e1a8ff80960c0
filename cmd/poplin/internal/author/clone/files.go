package clone

import (
	"bytes"
	"cmp"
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
	"sync"
	"syscall"

	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/source"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
)

// The modes of files in git.
const (
	plainMode      = "100644"
	executableMode = "100755"
	linkMode       = "120000"
)

// WorkTree is a directory as a commit of it would be. Outside of git, that has all of its files.
type WorkTree struct {
	dir       string
	index     map[string]entry
	ignored   map[string]bool // files and directories
	lacksMode bool            // the file system has no executable bit
	isSHA256  bool
	shared    sharing
}

// OpenWorkTree asks git about a directory. A link that leaves it for another part of the clone counts as a copy of its target.
func OpenWorkTree(ctx context.Context, dir string) *WorkTree {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	w := openUnshared(ctx, dir)
	w.findShared(ctx)
	return w
}

// openUnshared is OpenWorkTree for a directory that no link may leave.
func openUnshared(ctx context.Context, dir string) *WorkTree {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	repo := repository{dir: dir}
	w := &WorkTree{dir: dir, index: map[string]entry{}, ignored: map[string]bool{}}
	maps.Copy(w.index, repo.index(ctx))
	if len(w.index) == 0 && !repo.mayTrack(ctx) {
		return w
	}

	// Without an answer, git's defaults apply.
	ignored, _ := repo.git(ctx, nil, "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory")
	fileMode, _ := repo.git(ctx, nil, "config", "--bool", "core.fileMode")
	format, _ := repo.git(ctx, nil, "rev-parse", "--show-object-format")

	for name := range strings.SplitSeq(ignored, "\x00") {
		w.ignored[path.Clean(name)] = true
	}
	w.lacksMode = fileMode == "false\n"
	w.isSHA256 = format == "sha256\n"
	return w
}

// Omits reports whether no commit has a relative path, because git ignores it or it is in a submodule.
func (w *WorkTree) Omits(name string) bool {
	if w.shared.has(name) {
		return w.shared.whole.Omits(w.shared.inClone(name))
	}

	for ; name != "."; name = path.Dir(name) {
		if w.ignored[name] || w.index[name].mode == submoduleMode || path.Base(name) == ".git" {
			return true
		}
	}
	return false
}

// Ignored returns those of some paths that git ignores and does not track. Unlike Omits, it needs neither the files nor a commit.
func (w *WorkTree) Ignored(ctx context.Context, names []string) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	untracked := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return w.index[name].mode != "" })
	ignored := map[string]bool{}
	maps.Copy(ignored, repository{dir: w.dir}.ignored(ctx, slices.DeleteFunc(slices.Clone(untracked), w.shared.has)))

	// git refuses a path that leads through a link.
	for _, name := range lists.Filter(untracked, w.shared.has) {
		ignored[name] = w.Omits(name)
	}
	return ignored
}

// IgnoredNames returns the files that git ignores, and the directories of which it ignores everything. They are sorted.
func (w *WorkTree) IgnoredNames() []string { return slices.Sorted(maps.Keys(w.ignored)) }

// ReadFile returns a small file as a commit would have it, also through a link.
func (w *WorkTree) ReadFile(name string) ([]byte, error) {
	name, err := w.Resolve(name)
	if err != nil {
		return nil, err
	}

	file := filepath.Join(w.dir, name)
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() || info.Size() > source.MaxFile || w.Omits(name) {
		return nil, fs.ErrNotExist
	}
	return os.ReadFile(file)
}

// ReaderOf returns a function like ReadFile, for a commit. It lists the commit once.
func (w *WorkTree) ReaderOf(ctx context.Context, commit string) func(name string) ([]byte, error) {
	list := sync.OnceValues(func() (commitTree, error) {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()

		return readCommit(ctx, w.dir, commit)
	})

	return func(name string) ([]byte, error) {
		former, err := list()
		if err != nil {
			return nil, err
		}

		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		former.readBlob = blobReader(ctx, w.dir)

		name, err = deploy.Resolve(former, name)
		if err != nil || former.files[name].id == "" {
			return nil, cmp.Or(err, fs.ErrNotExist)
		}

		content, err := former.readBlob(former.files[name].id)
		return []byte(content), err
	}
}

// Resolve follows the symbolic links in a relative path that a commit would have. The result need not exist.
func (w *WorkTree) Resolve(name string) (string, error) { return deploy.Resolve(w, name) }

// Origins returns the files that hosts copy for a folder, with the targets of its symbolic links.
func (w *WorkTree) Origins(folder string) ([]string, error) {
	origins, err := deploy.Origins(w, folder)
	return slices.Collect(maps.Values(origins)), err
}

// ChangedSince returns the files below a folder that differ from those of a commit, sorted.
func (w *WorkTree) ChangedSince(ctx context.Context, commit, folder string) ([]string, error) {
	if len(w.index) == 0 {
		return nil, errors.New("git tracks nothing in the directory")
	}

	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	former, err := readCommit(ctx, w.dir, commit)
	if err != nil {
		return nil, err
	}
	return differing(former, w, folder)
}

// ChangedFrom returns the files below a folder that differ from those of another directory, sorted.
func (w *WorkTree) ChangedFrom(former *WorkTree, folder string) ([]string, error) {
	sameHash := *former
	sameHash.isSHA256 = w.isSHA256
	return differing(&sameHash, w, folder)
}

func differing(former, next fileTree, folder string) ([]string, error) {
	before, err := copyOf(former, folder)
	if err != nil {
		return nil, err
	}
	after, err := copyOf(next, folder)
	if err != nil {
		return nil, err
	}

	all := maps.Clone(before)
	maps.Copy(all, after)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool { return before[name] == after[name] }), nil
}

// Names implements deploy.Tree.
func (w *WorkTree) Names(root string) (names []string, err error) {
	err = filepath.WalkDir(filepath.Join(w.dir, root), func(file string, d fs.DirEntry, err error) error {
		name, _ := filepath.Rel(w.dir, file)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
			return nil
		case err != nil:
		case d.IsDir() && (w.shared.has(name) || w.Omits(name)):
			return fs.SkipDir
		case w.shared.has(name), w.Omits(name):
		case d.Type() == fs.ModeSymlink, d.Type().IsRegular():
			names = append(names, name)
		}
		return err
	})

	for _, name := range slices.Sorted(maps.Keys(w.shared.origins)) {
		if isBelow(name, root) {
			names = append(names, name)
		}
	}
	return names, cmp.Or(err, w.shared.err)
}

// Target implements deploy.Tree.
func (w *WorkTree) Target(name string) (string, error) {
	if w.shared.has(name) {
		return w.shared.whole.Target(w.shared.origins[name])
	}

	file := filepath.Join(w.dir, name)
	if info, err := os.Lstat(file); err == nil && info.Mode().Type() == fs.ModeSymlink && !w.Omits(name) {
		return os.Readlink(file)
	}
	return "", nil
}

// entry hashes a file or a link. git does not do that, because it would run the repository's filters.
func (w *WorkTree) entry(name string) (entry, error) {
	target, err := w.Target(name)
	if err != nil {
		return entry{}, err
	}
	if target == "" {
		return w.readFile(name)
	}

	id, err := w.blobID(strings.NewReader(target), int64(len(target)))
	return entry{mode: linkMode, id: id}, err
}

func (w *WorkTree) readFile(name string) (entry, error) {
	file, err := os.Open(filepath.Join(w.dir, name))
	if err != nil {
		return entry{}, err
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return entry{}, err
	}

	e := entry{mode: plainMode}
	staged, isTracked := w.index[name]
	switch {
	case w.lacksMode && isTracked:
		e.mode = staged.mode
	case info.Mode()&0o100 != 0:
		e.mode = executableMode
	}

	e.id, err = w.blobID(file, info.Size())
	if err != nil || !isTracked || e.id == staged.id || info.Size() > source.MaxFile {
		return e, err
	}

	// git may have converted the line ends at the checkout.
	content, err := os.ReadFile(file.Name())
	if staged.hasContent(bytes.ReplaceAll(content, []byte("\r\n"), []byte("\n"))) {
		e.id = staged.id
	}
	return e, err
}

func (w *WorkTree) blobID(content io.Reader, size int64) (string, error) {
	h := sha1.New()
	if w.isSHA256 {
		h = sha256.New()
	}

	fmt.Fprintf(h, "blob %d\x00", size)
	_, err := io.Copy(h, content)
	return fmt.Sprintf("%x", h.Sum(nil)), err
}
