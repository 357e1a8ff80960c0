package files

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
)

// List returns the files below a directory of the commit, whose path may have committed links.
// A link to another part of the commit is replaced by the files of its target. All other links stay links.
func (c *Commit) List(path string) (List, error) {
	origins, err := c.origins(path)
	if err != nil {
		return nil, err
	}

	list := make(List, len(origins))
	for name, origin := range origins {
		list[name] = c.entry(origin)
	}
	return list, nil
}

func (c *Commit) entry(name string) Entry {
	return Entry{ID: c.files[name].ID, Mode: c.files[name].Mode}
}

// origins returns the path in the commit of each file of a project.
func (c *Commit) origins(project string) (map[string]string, error) {
	origins, err := deploy.Origins(c, project)
	if err != nil {
		return nil, err
	}

	if _, isFile := origins["."]; isFile || len(origins) == 0 {
		return nil, refuse("the commit has no directory "+project, "commit the directory, or correct spec.path")
	}
	return origins, nil
}

// Names implements deploy.Tree.
func (c *Commit) Names(root string) ([]string, error) {
	for _, submodule := range c.submodules {
		if strings.HasPrefix(submodule, prefixOf(root)) {
			return nil, refuseSubmodule(submodule)
		}
	}

	names := c.below(root)
	if _, isFile := c.files[root]; isFile {
		names = []string{root}
	}

	for _, name := range names {
		if strings.ContainsRune(name, utf8.RuneError) { // JSON has replaced the bytes
			return nil, refuse("the name of "+name+" is not UTF-8", "rename the file")
		}
	}
	return names, nil
}

// Target implements deploy.Tree.
func (c *Commit) Target(name string) (string, error) {
	file := c.files[name]

	switch {
	case slices.Contains(c.submodules, name):
		return "", refuseSubmodule(name)
	case !c.entry(name).isLink():
		return "", nil
	case !slices.Contains(textIDs(file.Target), file.ID):
		return "", c.refuseChanged(name)
	}
	return file.Target, nil
}

// below returns the names of all files below a directory.
func (c *Commit) below(dir string) []string {
	first, _ := slices.BinarySearch(c.names, prefixOf(dir))
	end, _ := slices.BinarySearch(c.names, prefixOf(dir)+"\xff") // no UTF-8 has this byte
	return c.names[first:end]
}

func prefixOf(dir string) string { return strings.TrimPrefix(dir+"/", "./") }

func refuseSubmodule(name string) error {
	return refuse("hosts do not get the files of the submodule "+name, "commit the files themselves, for example with `git subtree`")
}
