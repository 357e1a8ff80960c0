package clone

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// This file follows symbolic links by the rules of Commit.List in cmd/poplin-deploy/internal/files.

// maxFiles is the deployer's limit on the files of a project. A few links to directories can stand for any number.
const maxFiles = 200_000

var errLeaves = errors.New("its symbolic link is absolute or leaves the root of the documents, so hosts do not get the target")

func loopError(link string) error {
	return fmt.Errorf("the symbolic link %s leads back to itself", link)
}

// fileTree is a commit or a work tree. The directories in its paths are no links.
type fileTree interface {
	// names returns the files and links at or below a path.
	names(name string) ([]string, error)
	// target returns that of a link, or "" for any other path.
	target(name string) (string, error)
	entry(name string) (entry, error)
}

// resolve follows the links in a path. The result need not exist.
func resolve(t fileTree, name string) (string, error) {
	at := "."
	links := 0
	for rest := strings.Split(name, "/"); len(rest) > 0; {
		at = path.Join(at, rest[0])
		rest = rest[1:]
		if at == ".." {
			return "", errLeaves
		}

		switch target, err := t.target(at); {
		case err != nil:
			return "", err
		case target == "":
		case path.IsAbs(target):
			return "", errLeaves
		case links == maxLinks:
			return "", loopError(at)
		default:
			links++
			rest = append(strings.Split(target, "/"), rest...)
			at = path.Dir(at)
		}
	}
	return at, nil
}

// copyOf returns the files that hosts copy for a folder.
func copyOf(t fileTree, folder string) (map[string]entry, error) {
	origins := map[string]string{}
	err := collect(t, origins, folder, []string{folder})
	if err != nil {
		return nil, err
	}

	files := map[string]entry{}
	for name, origin := range origins {
		if files[name], err = t.entry(origin); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// collect adds the files at the last path of via to origins, with names below as. The other paths have led there.
// A link to another part of the tree is replaced by the files of its target. All other links stay links.
func collect(t fileTree, origins map[string]string, as string, via []string) error {
	from := via[len(via)-1]
	root, err := resolve(t, from)

	var names []string
	if err == nil {
		names, err = t.names(root)
	}
	if err != nil && !errors.Is(err, errLeaves) {
		return err
	}
	if len(names) == 0 && len(via) > 1 {
		origins[as] = from
	}

	for _, name := range names {
		relative, _ := filepath.Rel(root, name)

		switch target, err := t.target(name); {
		case err != nil:
			return err
		case len(origins) >= maxFiles:
			return fmt.Errorf("the project has more than %d files", maxFiles)
		case filepath.IsLocal(path.Join(path.Dir(relative), target)):
			origins[path.Join(as, relative)] = name
		case slices.Contains(via, name):
			return loopError(name)
		default:
			if err := collect(t, origins, path.Join(as, relative), append(via, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// commitTree is the part of a commit below a directory of the work tree.
type commitTree struct {
	files    map[string]entry
	readBlob func(id string) (string, error)
}

func readCommit(ctx context.Context, dir, commit string) (commitTree, error) {
	c := commitTree{
		files:    map[string]entry{},
		readBlob: func(id string) (string, error) { return Git(ctx, dir, "cat-file", "blob", id) },
	}

	listing, err := Git(ctx, dir, "ls-tree", "-r", "-z", commit)
	for line := range strings.SplitSeq(listing, "\x00") {
		head, name, _ := strings.Cut(line, "\t")
		if mode, id, ok := strings.Cut(head, " blob "); ok {
			c.files[name] = entry{mode: mode, id: id}
		}
	}
	return c, err
}

func (c commitTree) names(root string) ([]string, error) {
	isOutside := func(name string) bool { return root != "." && name != root && !strings.HasPrefix(name, root+"/") }
	names := slices.DeleteFunc(slices.Collect(maps.Keys(c.files)), isOutside)

	slices.Sort(names)
	return names, nil
}

func (c commitTree) target(name string) (string, error) {
	if c.files[name].mode != linkMode {
		return "", nil
	}
	return c.readBlob(c.files[name].id)
}

func (c commitTree) entry(name string) (entry, error) { return c.files[name], nil }
