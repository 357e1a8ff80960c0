package clone

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
)

// fileTree is a commit or a work tree.
type fileTree interface {
	deploy.Tree
	entry(name string) (entry, error)
}

// copyOf returns the files that hosts copy for a folder.
func copyOf(t fileTree, folder string) (map[string]entry, error) {
	origins, err := deploy.Origins(t, folder)
	if err != nil {
		return nil, err
	}

	files := map[string]entry{}
	for name, origin := range origins {
		if files[path.Join(folder, name)], err = t.entry(origin); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// commitTree is the part of a commit below a directory of the work tree.
type commitTree struct {
	files    map[string]entry
	readBlob func(id string) (string, error)
}

func blobReader(ctx context.Context, dir string) func(id string) (string, error) {
	return func(id string) (string, error) { return Git(ctx, dir, "cat-file", "blob", id) }
}

// readCommit returns the files that hosts get from a commit for a directory.
func readCommit(ctx context.Context, dir, commit string) (commitTree, error) {
	c, err := listCommit(ctx, dir, commit)
	hasLinks := slices.ContainsFunc(slices.Collect(maps.Values(c.files)), func(e entry) bool { return e.mode == linkMode })
	if err != nil || !hasLinks {
		return c, err
	}

	top, prefix := repository{dir}.locate(ctx)
	whole, err := listCommit(ctx, top, commit)
	if err != nil || prefix == "." {
		return c, err
	}

	origins, err := deploy.Synced(whole, prefix)
	clear(c.files)
	for name, origin := range origins {
		c.files[name] = whole.files[origin]
	}
	return c, err
}

func listCommit(ctx context.Context, dir, commit string) (commitTree, error) {
	c := commitTree{files: map[string]entry{}, readBlob: blobReader(ctx, dir)}

	listing, err := Git(ctx, dir, "ls-tree", "-r", "-z", commit)
	for line := range strings.SplitSeq(listing, "\x00") {
		head, name, _ := strings.Cut(line, "\t")
		if mode, id, ok := strings.Cut(head, " blob "); ok {
			c.files[name] = entry{mode: mode, id: id}
		}
	}
	return c, err
}

// Names implements deploy.Tree.
func (c commitTree) Names(root string) ([]string, error) {
	isOutside := func(name string) bool { return !isBelow(name, root) }
	names := slices.DeleteFunc(slices.Collect(maps.Keys(c.files)), isOutside)

	slices.Sort(names)
	return names, nil
}

// Target implements deploy.Tree.
func (c commitTree) Target(name string) (string, error) {
	if c.files[name].mode != linkMode {
		return "", nil
	}
	return c.readBlob(c.files[name].id)
}

func (c commitTree) entry(name string) (entry, error) { return c.files[name], nil }
