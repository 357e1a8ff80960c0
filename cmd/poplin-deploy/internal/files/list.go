package files

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	// maxLinks limits the symbolic links in one path, as the kernel does.
	maxLinks = 40
	// maxFiles limits the files of a project. A few links to directories with more links can stand for any number.
	maxFiles = 200_000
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
	dir, err := c.resolve(project)
	if err != nil {
		return nil, err
	}

	origins := make(map[string]string)
	if dir != "" {
		if err := c.collect(origins, dir, ".", nil); err != nil {
			return nil, err
		}
	}
	if len(origins) == 0 {
		return nil, refuse("the commit has no directory "+project, "commit the directory, or correct spec.path")
	}
	return origins, nil
}

// collect adds the files below dir to origins, with names below as. via are the links that have led to dir.
func (c *Commit) collect(origins map[string]string, dir, as string, via []string) error {
	for _, submodule := range c.submodules {
		if strings.HasPrefix(submodule, prefixOf(dir)) {
			return refuseSubmodule(submodule)
		}
	}

	for _, name := range c.below(dir) {
		relative := strings.TrimPrefix(name, prefixOf(dir))
		origin, err := c.replacement(name, relative)
		_, isFile := c.files[origin]

		switch {
		case err != nil:
			return err
		case strings.ContainsRune(name, utf8.RuneError): // JSON has replaced the bytes
			return refuse("the name of "+name+" is not UTF-8", "rename the file")
		case len(origins) >= maxFiles:
			return refuse(fmt.Sprintf("the project has more than %d files", maxFiles), "put them into an image")
		case isFile:
			origins[path.Join(as, relative)] = origin
		case slices.Contains(via, name):
			return refuseLoop(name)
		default:
			if err := c.collect(origins, origin, path.Join(as, relative), append(via, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// replacement returns the file or directory that is copied for name. relative is its path in the copied directory.
func (c *Commit) replacement(name, relative string) (string, error) {
	if !c.entry(name).isLink() {
		return name, nil
	}

	target, err := c.target(name)
	if err != nil || filepath.IsLocal(path.Join(path.Dir(relative), target)) {
		return name, err
	}

	resolved, err := c.resolve(name)
	if resolved == "" {
		return name, err
	}
	return resolved, nil
}

func (c *Commit) target(link string) (string, error) {
	file := c.files[link]
	if !slices.Contains(textIDs(file.Target), file.ID) {
		return "", c.refuseChanged(link)
	}
	return file.Target, nil
}

// resolve follows the links in a path. It returns "" unless the result is a file or a directory of the commit.
func (c *Commit) resolve(name string) (string, error) {
	at := "."
	links := 0
	for rest := strings.Split(name, "/"); len(rest) > 0; {
		at = path.Join(at, rest[0])
		rest = rest[1:]

		if slices.Contains(c.submodules, at) {
			return "", refuseSubmodule(at)
		}
		if !c.entry(at).isLink() {
			continue
		}

		if links++; links > maxLinks {
			return "", refuseLoop(at)
		}
		target, err := c.target(at)
		if err != nil || path.IsAbs(target) {
			return "", err
		}
		rest = append(strings.Split(target, "/"), rest...)
		at = path.Dir(at)
	}

	_, isFile := c.files[at]
	hasSubmodule := slices.ContainsFunc(c.submodules, func(name string) bool { return strings.HasPrefix(name, prefixOf(at)) })
	if !isFile && !hasSubmodule && len(c.below(at)) == 0 {
		return "", nil
	}
	return at, nil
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

func refuseLoop(link string) error {
	return refuse("the symbolic link "+link+" leads back to itself", "remove the link, or point it to the files that the project needs")
}
