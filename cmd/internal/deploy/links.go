package deploy

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// maxLinks limits the symbolic links in one path, as the kernel does.
	maxLinks = 40
	// maxFiles limits the files of a project. A few links to directories with more links can stand for any number.
	maxFiles = 200_000
)

var errLeaves = errors.New("its symbolic link is absolute or leaves the root of the documents, so hosts do not get the target")

func loopError(link string) error {
	return Error{
		What:   "the symbolic link " + link + " leads back to itself",
		Remedy: "remove the link, or point it to the files that the project needs",
	}
}

// Tree is a commit on a host, or what `poplin plan` compares. The directories in the paths that it gets are no links.
type Tree interface {
	// Names returns the files and links at or below a path.
	Names(name string) ([]string, error)
	Links
}

// Links are those of a Tree.
type Links interface {
	// Target returns that of a link, or "" for any other path.
	Target(name string) (string, error)
}

// Resolve follows the links in a path. The result need not exist.
func Resolve(t Links, name string) (string, error) {
	at := "."
	links := 0
	for rest := strings.Split(name, "/"); len(rest) > 0; {
		at = path.Join(at, rest[0])
		rest = rest[1:]
		if at == ".." {
			return "", errLeaves
		}

		switch target, err := t.Target(at); {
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

// Origins returns the path in a tree of each file that hosts copy for a directory, by its name in the copy.
// A link to another part of the tree is replaced by the files of its target. All other links stay links.
func Origins(t Tree, dir string) (map[string]string, error) {
	origins := map[string]string{}
	return origins, collect(t, origins, ".", []string{dir})
}

// collect adds the files at the last path of via to origins, with names below as. The other paths have led there.
func collect(t Tree, origins map[string]string, as string, via []string) error {
	from := via[len(via)-1]
	root, err := Resolve(t, from)

	var names []string
	if err == nil {
		names, err = t.Names(root)
	}
	if err != nil && !errors.Is(err, errLeaves) {
		return err
	}
	if len(names) == 0 && len(via) > 1 {
		origins[as] = from
	}

	for _, name := range names {
		relative, _ := filepath.Rel(root, name)

		switch target, err := t.Target(name); {
		case err != nil:
			return err
		case len(origins) >= maxFiles:
			return Error{What: fmt.Sprintf("the project has more than %d files", maxFiles), Remedy: "put them into an image"}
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
