package gitsync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
)

// maxRepeated limits the bytes that symbolic links add to a revision by leading to the same file more than once.
const maxRepeated = 256 << 20

// links returns the names of the symbolic links, sorted.
func (r *revision) links() []string {
	var names []string
	for name, b := range r.files {
		if b.isLink {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names
}

// wholeCommit has all files of a commit, because a symbolic link may lead to any of them. It implements deploy.Tree.
type wholeCommit struct {
	*revision
	source  *gitSource
	names   []string          // of the files and submodules, sorted
	targets map[string]string // of the links
}

func (g *gitSource) openCommit(ctx context.Context, commit string) (*wholeCommit, error) {
	r, err := g.listBelow(ctx, commit, "")
	if err != nil {
		return nil, err
	}

	c := &wholeCommit{revision: r, source: g, targets: map[string]string{}}
	c.names = slices.AppendSeq(slices.Clone(r.submodules), maps.Keys(r.files))
	slices.Sort(c.names)

	return c, r.read(ctx, r.links(), func(link string, content io.Reader) error {
		target, err := io.ReadAll(io.LimitReader(content, unix.PathMax))
		c.targets[link] = string(target)
		return err
	})
}

// Names implements deploy.Tree. It lists the submodules below a folder, but a submodule itself has no names.
func (c *wholeCommit) Names(name string) ([]string, error) {
	if name == "." {
		return c.names, nil
	}
	if _, isFile := c.files[name]; isFile {
		return []string{name}, nil
	}

	first, _ := slices.BinarySearch(c.names, name+"/")
	end, _ := slices.BinarySearch(c.names, name+"0") // the character after the slash
	return c.names[first:end], nil
}

// Target implements deploy.Tree.
func (c *wholeCommit) Target(name string) (string, error) { return c.targets[name], nil }

// fill gives r the files and submodules that list finds for a directory of the commit.
func (c *wholeCommit) fill(ctx context.Context, r *revision, dir string, list func(deploy.Tree, string) (map[string]string, error)) error {
	origins, err := list(c, dir)
	if refusal, ok := errors.AsType[deploy.Error](err); ok {
		return refuse(r.id, refusal.What, refusal.Remedy)
	}
	if err != nil {
		return err
	}

	r.origins = origins
	r.files = make(map[string]blob, len(origins))
	r.submodules = nil
	for _, name := range slices.Sorted(maps.Keys(origins)) {
		if b, isFile := c.files[origins[name]]; isFile {
			r.files[name] = b
		} else {
			r.submodules = append(r.submodules, name)
		}
	}
	return c.checkRepeated(ctx, r)
}

// checkRepeated refuses a revision in which copies of the same files exceed maxRepeated.
func (c *wholeCommit) checkRepeated(ctx context.Context, r *revision) error {
	var ids strings.Builder
	seen := map[string]bool{}
	for name, b := range r.files {
		if seen[r.origins[name]] {
			ids.WriteString(b.id + "\n")
		}
		seen[r.origins[name]] = true
	}
	if ids.Len() == 0 {
		return nil
	}

	query := c.source.git("cat-file", "--batch-check=%(objectsize)", "--buffer")
	query.stdin = strings.NewReader(ids.String())
	sizes, err := query.output(ctx)

	var total int64
	for field := range strings.FieldsSeq(sizes) {
		size, _ := strconv.ParseInt(field, 10, 64) // a missing object fails when it is read
		if total += size; total > maxRepeated {
			return refuse(r.id, fmt.Sprintf("its symbolic links repeat more than %d MiB of files", maxRepeated>>20), "link to each file less often")
		}
	}
	return err
}
