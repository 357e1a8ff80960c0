package review

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/source"
)

// maxAncestors is as many revisions as the history of a node has.
const maxAncestors = 10

// Base is the revision that nodes follow before the change. It is read in the background, because copying
// a commit to the disk takes about as long as parsing the other revision.
type Base struct {
	reading sync.WaitGroup

	first source.Tree
	err   error // source.ErrEmpty if it has no documents
	// earlier yields the documents of the commits before the base. It is nil for a directory.
	earlier iter.Seq2[source.Tree, error]
	notes   []string
}

// OpenBase begins to read a directory, or a commit of the repository that has dir. In a commit, the documents are
// at the same path as dir. The caller must call Close.
func OpenBase(ctx context.Context, name, dir string) *Base {
	b := new(Base)
	b.reading.Go(func() { b.first, b.err = b.read(ctx, name, dir) })
	return b
}

// Close waits until the temporary files are gone.
func (b *Base) Close() { b.reading.Wait() }

// IsCommit reports whether the base is a commit. Hosts then get the other revision from git, too.
func (b *Base) IsCommit() bool {
	b.reading.Wait()
	return b.earlier != nil
}

// trees yields the documents of the base, and then those of the commits before it.
func (b *Base) trees(yield func(source.Tree, error) bool) {
	if b.reading.Wait(); yield(b.first, b.err) && b.earlier != nil {
		b.earlier(yield)
	}
}

func (b *Base) read(ctx context.Context, name, dir string) (source.Tree, error) {
	info, err := os.Stat(name)
	isDir := err == nil && info.IsDir()

	commit, err := git(ctx, dir, "rev-parse", "--verify", "--quiet", "--end-of-options", name+"^{commit}")
	switch {
	case isDir && err == nil:
		return source.Tree{}, fmt.Errorf("it is both a directory and a commit; write ./%s or %[1]s^0", name)
	case isDir:
		return clone.Read(ctx, name)
	case errors.Is(err, errGitSaysNo) && isShallow(ctx, dir):
		return source.Tree{}, errors.New("there is no such directory or commit; the clone is shallow, so try `git fetch --unshallow`")
	case errors.Is(err, errGitSaysNo):
		return source.Tree{}, errors.New("there is no such directory or commit")
	case err != nil:
		return source.Tree{}, fmt.Errorf("there is no such directory, and git cannot look for a commit: %w", err)
	}
	return b.readCommit(ctx, name, commit, dir)
}

func (b *Base) readCommit(ctx context.Context, name, commit, dir string) (source.Tree, error) {
	gitDir, path, err := locate(ctx, dir)
	if err != nil {
		return source.Tree{}, err
	}

	// A commit that changes only a shared file changes the documents, too.
	paths := []string{"--", "."}
	if path != "" {
		tree, _ := clone.Read(ctx, dir) // the caller reports the error
		paths = append(paths, lists.Map(tree.Shared, func(target string) string { return ":(top,literal)" + target })...)
	}
	revList := func(args ...string) string {
		commits, _ := git(ctx, dir, slices.Concat([]string{"rev-list"}, args, paths)...)
		return commits
	}

	b.earlier = func(yield func(source.Tree, error) bool) {
		// The first of these has the same documents as the base. Without them, the base is as good.
		earlier := revList("--first-parent", fmt.Sprint("--max-count=", maxAncestors+1), commit)
		for i, id := range strings.Fields(earlier) {
			if i > 0 && !yield(gitsync.ReadCommit(ctx, gitDir, id, path)) {
				return
			}
		}
	}

	// A shallow clone cannot tell which commits two branches share.
	if !isShallow(ctx, dir) {
		if revList("--max-count=1", "HEAD.."+commit) != "" {
			b.notes = append(b.notes, name+" has commits that the checkout lacks, so the plan undoes them; merge or rebase first")
		}
	}
	return gitsync.ReadCommit(ctx, gitDir, commit, path)
}

// locate returns the repository that has dir, and the path of dir in its commits.
func locate(ctx context.Context, dir string) (gitDir, path string, err error) {
	if gitDir, err = git(ctx, dir, "rev-parse", "--absolute-git-dir"); err != nil {
		return "", "", err
	}

	path, err = git(ctx, dir, "rev-parse", "--show-prefix")
	return gitDir, path, err
}

func isShallow(ctx context.Context, dir string) bool {
	answer, _ := git(ctx, dir, "rev-parse", "--is-shallow-repository")
	return answer == "true"
}

// errGitSaysNo is the error of a git that has failed without a message.
var errGitSaysNo = errors.New("git has failed")

// git runs git in a directory, and returns its output without the last newline.
func git(ctx context.Context, dir string, args ...string) (string, error) {
	if dir == "-" {
		return "", errors.New("the documents are from standard input")
	}

	out, err := clone.Git(ctx, dir, args...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		if err = errGitSaysNo; len(exit.Stderr) > 0 {
			err = errors.New(strings.TrimSpace(string(exit.Stderr)))
		}
	}
	return strings.TrimSuffix(out, "\n"), err
}
