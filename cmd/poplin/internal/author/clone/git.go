package clone

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// submoduleMode is the mode of a submodule in git's index.
const submoduleMode = "160000"

// repository runs git in a directory of a work tree. All paths are relative to that directory.
type repository struct{ dir string }

// entry is a file, a symbolic link or a submodule in git's index.
type entry struct{ mode, id string }

// hasContent reports whether git stores exactly this content.
func (e entry) hasContent(content []byte) bool {
	object := append(fmt.Appendf(nil, "blob %d\x00", len(content)), content...)
	return e.id == fmt.Sprintf("%x", sha1.Sum(object)) || e.id == fmt.Sprintf("%x", sha256.Sum256(object))
}

// git runs a command that only reads. Root may run it in anybody's repository, so the configuration must start no program:
// no monitor of the file system, no hook, and no transport for the objects that a partial clone lacks.
func (r repository) git(ctx context.Context, input []string, args ...string) (string, error) {
	options := []string{"--no-pager", "-c", "core.fsmonitor=", "-c", "core.hooksPath=" + os.DevNull}
	cmd := exec.CommandContext(ctx, "git", append(options, args...)...)
	cmd.Dir = r.dir
	cmd.WaitDelay = time.Second
	if len(input) > 0 {
		cmd.Stdin = strings.NewReader(strings.Join(input, "\x00") + "\x00")
	}

	// In a hook, variables such as GIT_DIR describe a repository that may not be that of the directory.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "GIT_") && !strings.HasPrefix(variable, "GIT_CONFIG") && !strings.HasPrefix(variable, "GIT_CEILING")
	})
	cmd.Env = append(cmd.Env, "GIT_OPTIONAL_LOCKS=0", "GIT_NO_LAZY_FETCH=1", "GIT_ALLOW_PROTOCOL=none")

	out, err := cmd.Output()
	return string(out), err
}

// Git runs a command that only reads in a directory of a work tree, and returns its output.
func Git(ctx context.Context, dir string, args ...string) (string, error) {
	return repository{dir}.git(ctx, nil, args...)
}

// index returns what git tracks below the directory. It returns nothing if the repository has no commit,
// or is that of / or /etc (etckeeper), from which no host fetches.
func (r repository) index(ctx context.Context) map[string]entry {
	out, err := r.git(ctx, nil, "rev-parse", "--show-toplevel", "--verify", "--quiet", "HEAD")
	if top, _, _ := strings.Cut(out, "\n"); err != nil || top == "/" || top == "/etc" {
		return nil
	}
	if out, err = r.git(ctx, nil, "ls-files", "-z", "--stage"); err != nil {
		return nil
	}

	index := make(map[string]entry)
	for line := range strings.SplitSeq(out, "\x00") {
		head, name, _ := strings.Cut(line, "\t")
		if fields := strings.Fields(head); len(fields) == 3 {
			index[name] = entry{mode: fields[0], id: fields[1]}
		}
	}
	return index
}

// mayTrack reports whether a commit can have the files of the directory, even if there is no commit yet.
func (r repository) mayTrack(ctx context.Context) bool {
	out, err := r.git(ctx, nil, "rev-parse", "--show-toplevel", "--show-prefix")
	top, prefix, _ := strings.Cut(strings.TrimSpace(out), "\n")
	if err != nil || top == "/" || top == "/etc" {
		return false
	}
	return prefix == "" || !r.ignored(ctx, []string{"."})["."]
}

// ignored returns those of some untracked paths that git ignores.
func (r repository) ignored(ctx context.Context, names []string) map[string]bool {
	if len(names) == 0 {
		return nil
	}

	// Without the prefix, a name that starts with a colon would be a pathspec with options.
	var input []string
	for _, name := range names {
		input = append(input, "./"+name)
	}
	out, _ := r.git(ctx, input, "check-ignore", "-z", "--stdin", "--no-index") // fails if it ignores none

	ignored := make(map[string]bool)
	for name := range strings.SplitSeq(out, "\x00") {
		ignored[strings.TrimPrefix(name, "./")] = true
	}
	return ignored
}

// filters returns the attribute "filter" of the paths that have one.
func (r repository) filters(ctx context.Context, names []string) map[string]string {
	out, _ := r.git(ctx, names, "check-attr", "-z", "--stdin", "filter") // without an answer there are no warnings

	filters := make(map[string]string)
	for fields := range slices.Chunk(strings.Split(out, "\x00"), 3) {
		if len(fields) == 3 && !slices.Contains([]string{"unspecified", "unset", "set"}, fields[2]) {
			filters[fields[0]] = fields[2]
		}
	}
	return filters
}
