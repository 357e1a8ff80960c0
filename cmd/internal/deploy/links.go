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
	tooMany := Error{What: fmt.Sprintf("the project has more than %d files", maxFiles), Remedy: "put them into an image"}
	return copier{tree: t, keeps: staysInside, tooMany: tooMany}.copy(dir)
}

var errTooManyLinked = Error{
	What:   fmt.Sprintf("the directory has more than %d files, with the targets of its symbolic links", maxFiles),
	Remedy: "link to fewer or smaller folders",
}

// Synced is like Origins for the directory of the documents in a repository. The result is what `poplin sync` gives to hosts.
func Synced(repository Tree, dir string) (map[string]string, error) {
	// A target such as common/../x means another file once the link common is replaced by a folder.
	keeps := func(link, target string) bool {
		return staysInside(link, target) && !strings.Contains(strings.TrimLeft(target, "./")+"/", "/../")
	}
	return copier{tree: repository, keeps: keeps, tooMany: errTooManyLinked}.copy(dir)
}

// Flattened is like Synced, but also replaces the links within the directory. A link stays only if CheckLink refuses it.
func Flattened(repository Tree, dir string) (map[string]string, error) {
	keeps := func(string, string) bool { return false }
	return copier{tree: repository, keeps: keeps, tooMany: errTooManyLinked}.copy(dir)
}

// CheckLink returns the reason why a link of a repository cannot be replaced by its target, or nil.
func CheckLink(repository Tree, link string) error {
	target, err := Resolve(repository, link)
	if errors.Is(err, errLeaves) {
		return errors.New("the symbolic link is absolute or leaves the repository")
	}
	if err != nil {
		return err
	}

	names, err := repository.Names(target)
	if err == nil && len(names) == 0 {
		return fmt.Errorf("the symbolic link leads to %s, which is missing, ignored by git, or part of a submodule or of .git", target)
	}
	return err
}

// staysInside reports whether the target of a link is in the directory to which the path of the link is relative.
func staysInside(link, target string) bool {
	return filepath.IsLocal(path.Join(path.Dir(link), target))
}

// copier lists the copy of a directory.
type copier struct {
	tree    Tree
	keeps   func(link, target string) bool // reports whether a link stays a link
	tooMany error                          // for more than maxFiles
	origins map[string]string
	counts  map[string]int // the results of count, by resolved path
}

func (c copier) copy(dir string) (map[string]string, error) {
	c.origins = map[string]string{}
	c.counts = map[string]int{}
	return c.origins, c.collect(".", []string{dir})
}

// count returns how many files a link stands for, up to a little over maxFiles. It lists each folder once, however many links
// repeat it. It ignores loops and errors, which collect reports.
func (c copier) count(link string) int {
	root, err := Resolve(c.tree, link)
	if count, isKnown := c.counts[root]; isKnown || err != nil {
		return count
	}

	c.counts[root] = 0
	names, _ := c.tree.Names(root)

	count := 0
	for _, name := range names {
		relative, _ := filepath.Rel(root, name)
		if target, _ := c.tree.Target(name); target == "" || c.keeps(relative, target) {
			count++
		} else {
			count += max(1, c.count(name))
		}
	}

	c.counts[root] = min(count, maxFiles+1)
	return c.counts[root]
}

// collect adds the files at the last path of via to origins, with names below as. The other paths have led there.
func (c copier) collect(as string, via []string) error {
	from := via[len(via)-1]
	root, err := Resolve(c.tree, from)

	var names []string
	if err == nil {
		names, err = c.tree.Names(root)
	}
	if err != nil && !errors.Is(err, errLeaves) {
		return err
	}
	if len(names) == 0 && len(via) > 1 {
		c.origins[as] = from
	}

	for _, name := range names {
		relative, _ := filepath.Rel(root, name)

		switch target, err := c.tree.Target(name); {
		case err != nil:
			return err
		case len(c.origins) >= maxFiles:
			return c.tooMany
		case target == "" || c.keeps(relative, target):
			c.origins[path.Join(as, relative)] = name
		case slices.Contains(via, name):
			return loopError(name)
		case len(via) > maxLinks:
			return Error{What: fmt.Sprintf("the symbolic link %s is reached through %d other links", name, maxLinks), Remedy: "nest fewer links"}
		case len(c.origins)+c.count(name) > maxFiles:
			return c.tooMany
		default:
			if err := c.collect(path.Join(as, relative), append(via, name)); err != nil {
				return err
			}
		}
	}
	return nil
}
