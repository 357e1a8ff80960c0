package push

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"unicode/utf8"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/source"
)

// Limits of a push, with the files that are no documents.
const (
	maxFiles = 100_000
	maxBytes = 1 << 30
)

// lister finds the files of a directory. All paths on this machine are absolute, and have no links in their folders.
type lister struct {
	ctx context.Context // for the methods of deploy.Tree
	dir string
	// top is the root of the clone that has dir, or "". isIgnored says that this clone ignores dir as a whole.
	top       string
	isIgnored bool

	own     []string        // the entries below dir that git does not ignore, sorted
	tracked map[string]bool // in the whole clone; nil until a link leaves dir

	targets map[string]string // links to links can lead to the same path a million times
	origins map[string]string // the path on this machine of each file, by its name on hosts
}

// list returns a lister that has found all files.
func list(ctx context.Context, dir string) (l *lister, err error) {
	l = &lister{ctx: ctx, targets: map[string]string{}, origins: map[string]string{}}
	if l.dir, err = filepath.Abs(dir); err == nil {
		l.dir, err = filepath.EvalSymlinks(l.dir)
	}
	if err != nil {
		return nil, err
	}

	l.top = FindClone(l.dir)
	l.isIgnored = l.top != "" && l.top != l.dir && isIgnoredByGit(ctx, l.dir)
	if l.top == "" || l.isIgnored {
		l.own, err = listWithoutGit(l.dir, nil)
	} else {
		l.own, err = listWithGit(ctx, l.dir)
	}
	if err != nil {
		return nil, err
	}

	slices.Sort(l.own)
	return l, l.findOrigins()
}

// FindClone returns the root of the git clone that has an absolute path, or "". It needs no git.
// The repositories of / and /etc, as of etckeeper, do not version the documents.
func FindClone(dir string) string {
	dir, _ = filepath.EvalSymlinks(dir) // a missing directory is in no clone
	for ; filepath.IsAbs(dir) && dir != "/" && dir != "/etc"; dir = filepath.Dir(dir) {
		if durable.HasEntry(filepath.Join(dir, ".git")) {
			return dir
		}
	}
	return ""
}

func isIgnoredByGit(ctx context.Context, name string) bool {
	_, err := clone.Git(ctx, filepath.Dir(name), "check-ignore", "--quiet", "./"+filepath.Base(name))
	return err == nil
}

// askGit returns the paths that `git ls-files` prints in a folder. Without an answer, nobody knows which files are secret.
func askGit(ctx context.Context, dir string, args ...string) (names []string, err error) {
	out, err := clone.Git(ctx, dir, append([]string{"ls-files", "-z"}, args...)...)
	if failure, ok := errors.AsType[*exec.ExitError](err); ok {
		err = errors.New(strings.TrimSpace(string(failure.Stderr)))
	}
	if err != nil {
		return nil, fmt.Errorf("%s is in a clone, but git cannot tell which files it ignores: %w", dir, err)
	}

	for name := range strings.SplitSeq(out, "\x00") {
		if name != "" {
			names = append(names, filepath.Join(dir, name))
		}
	}
	return slices.Compact(names), nil // git lists a file with a conflict several times
}

// listWithGit returns the entries below a folder that git does not ignore, with those of submodules and other inner clones.
func listWithGit(ctx context.Context, dir string) (entries []string, err error) {
	names, err := askGit(ctx, dir, "--cached", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}

	// The tag S marks the files that a sparse checkout leaves out.
	tagged := sync.OnceValue(func() string {
		out, _ := clone.Git(ctx, dir, "ls-files", "-z", "-t") // it has just worked
		return "\x00" + out
	})

	for _, name := range names {
		// git also lists deleted files, and those whose folder has become a link.
		info, err := os.Lstat(name)
		parent, _ := filepath.EvalSymlinks(filepath.Dir(name))

		switch {
		case errors.Is(err, fs.ErrNotExist) && strings.Contains(tagged(), "\x00S "+relative(dir, name)+"\x00"):
			return nil, fmt.Errorf("this sparse checkout lacks %s; add it with `git sparse-checkout`", name)
		case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR):
		case err != nil:
			return nil, err
		case parent != filepath.Dir(name):
		case !info.IsDir():
			entries = append(entries, name)
		case name != dir && durable.HasEntry(filepath.Join(name, ".git")):
			inner, err := listWithGit(ctx, name)
			if err != nil {
				return nil, err
			}
			entries = append(entries, inner...)
		}
	}
	return entries, nil
}

// gitignore has the patterns of the .gitignore in a folder.
type gitignore struct {
	dir string
	source.Filter
}

// listWithoutGit returns the entries below a folder that no .gitignore lists. `poplin init` writes one before there is a clone.
func listWithoutGit(dir string, outer []gitignore) (entries []string, err error) {
	file := filepath.Join(dir, ".gitignore")
	patterns, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	filter, err := source.ParseFilter(patterns)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	filters := append(slices.Clip(outer), gitignore{dir, filter})

	found, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	for _, entry := range found {
		name := filepath.Join(dir, entry.Name())
		ignores := func(g gitignore) bool { return g.Ignores(relative(g.dir, name), entry.IsDir()) }

		switch {
		case entry.Name() == ".git" || slices.ContainsFunc(filters, ignores):
		case len(entries) > maxFiles:
			return nil, errTooLarge
		case !entry.IsDir():
			entries = append(entries, name)
		default:
			inner, err := listWithoutGit(name, filters)
			if err != nil {
				return nil, err
			}
			entries = append(entries, inner...)
		}
	}
	return entries, nil
}

func relative(dir, name string) string {
	rest, _ := filepath.Rel(dir, name) // both are absolute
	return rest
}

func isWithin(dir, name string) bool { return filepath.IsLocal(relative(dir, name)) }

var errTooLarge = fmt.Errorf("a push has at most %d files and %d MiB; list what hosts do not need in .gitignore", maxFiles, maxBytes>>20)

// root is the folder within which links must stay.
func (l *lister) root() string { return cmp.Or(l.top, l.dir) }

// findOrigins sets origins, with the targets of links in their place.
func (l *lister) findOrigins() error {
	flattened, err := deploy.Flattened(l, relative(l.root(), l.dir))
	if err != nil {
		return err
	}

	var size int64
	for name, origin := range flattened {
		file := filepath.Join(l.root(), origin)
		info, err := os.Lstat(file)

		switch {
		case err != nil:
			return err
		case strings.HasPrefix(name, source.PushDir+"/"): // the directory was copied from a host
		case !utf8.ValidString(name):
			return fmt.Errorf("the name %q is not UTF-8; rename the file", name)
		case info.Mode().IsRegular():
			l.origins[name] = file
			size += info.Size()
		case strings.HasPrefix(path.Base(name), ".#"): // Emacs locks a file with a link that leads nowhere
		case info.Mode().Type() == fs.ModeSymlink && l.top == "":
			return fmt.Errorf("%s: outside of a git clone, a symbolic link must be relative, and lead to files of the directory", name)
		case info.Mode().Type() == fs.ModeSymlink:
			return fmt.Errorf("%s: %w; correct it, or list it in .gitignore", name, deploy.CheckLink(l, origin))
		case source.IsDocument(name):
			return fmt.Errorf("%s is no regular file; remove it", name)
		}
	}

	if len(l.origins) > maxFiles || size > maxBytes {
		return errTooLarge
	}
	return nil
}

// Target implements deploy.Tree.
func (l *lister) Target(name string) (string, error) {
	target, isKnown := l.targets[name]
	if !isKnown {
		target, _ = os.Readlink(filepath.Join(l.root(), name)) // it fails for all but links
		l.targets[name] = target
	}
	return target, nil
}

// Names implements deploy.Tree. Outside of the directory, git must track the files.
func (l *lister) Names(name string) (names []string, err error) {
	var entries []string
	target := filepath.Join(l.root(), name)

	if isWithin(l.dir, target) {
		start, _ := slices.BinarySearch(l.own, target)
		for _, entry := range l.own[start:] {
			if !strings.HasPrefix(entry, target) {
				break
			}
			if isWithin(target, entry) {
				entries = append(entries, entry)
			}
		}
	} else if entries, err = l.trackedAt(target); err != nil {
		return nil, err
	}

	return lists.Map(entries, func(entry string) string { return relative(l.root(), entry) }), nil
}

// trackedAt returns the entries at or below a path outside of the directory. It fails for one that git does not track.
func (l *lister) trackedAt(target string) (entries []string, err error) {
	if l.tracked == nil {
		names, err := askGit(l.ctx, l.top, "--cached", "--recurse-submodules")
		if err != nil {
			return nil, err
		}

		l.tracked = make(map[string]bool, len(names))
		for _, name := range names {
			l.tracked[name] = true
		}
	}

	switch info, statErr := os.Lstat(target); {
	case statErr != nil || slices.Contains(strings.Split(relative(l.top, target), "/"), ".git"):
	case !l.tracked[target] && isIgnoredByGit(l.ctx, target):
	case info.IsDir():
		entries, err = listWithGit(l.ctx, target)
	default:
		entries = []string{target}
	}

	for _, entry := range entries {
		if !l.tracked[entry] {
			return nil, fmt.Errorf("a symbolic link leads to %s, which git does not track; run `git add`", relative(l.top, entry))
		}
	}
	return entries, err
}

// commit returns the commit that has exactly the listed files, or "".
func (l *lister) commit() string {
	if l.top == "" || l.isIgnored {
		return ""
	}

	// The first call finds new files in the directory, and the second one edits of the links' targets.
	own, ownErr := clone.Git(l.ctx, l.dir, "status", "--porcelain", "--untracked-files=normal", ".")
	shared, sharedErr := "", error(nil)
	if l.tracked != nil {
		shared, sharedErr = clone.Git(l.ctx, l.top, "status", "--porcelain", "--untracked-files=no")
	}

	head, err := clone.Git(l.ctx, l.dir, "rev-parse", "--verify", "--quiet", "HEAD")
	if errors.Join(ownErr, sharedErr, err) != nil || own+shared != "" {
		return ""
	}
	return strings.TrimSpace(head)
}
