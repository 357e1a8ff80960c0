// Package clone compares a directory in a git work tree with what hosts get from it through `poplin sync`.
package clone

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

const (
	// patience limits the time for git. The configuration of a repository can make it wait forever.
	patience = 10 * time.Second
	// maxListed limits the warnings with the same message.
	maxListed = 5
	// maxLinks is the kernel's limit on symbolic links in one path.
	maxLinks = 40

	ignoreFile = ".poplinignore"
)

// The messages.
const (
	isSubmodule = "hosts do not get the files of this submodule from git; commit the files themselves, for example with 'git subtree'"
	isUntracked = "git does not track this file, so hosts do not get it from git; run 'git add'"
	isIgnored   = "git ignores this file, so hosts do not get it; run 'git add --force', or list it in " + ignoreFile
	isInLFS     = "hosts get a pointer of Git LFS from git, not this file; run 'git lfs untrack' and 'git add --renormalize'"
	isFiltered  = "hosts get this file as git stores it, after the filter %.40q; remove the filter from .gitattributes if it changes the file"
	isMerged    = "git has this name twice, in different case; hosts get two files, but this file system has only one; rename one"
	leavesTree  = "this symbolic link is absolute or passes outside of the tree, so it leads elsewhere on hosts; " +
		"make it relative, and keep it inside"
)

// Warnings returns what a tree has and hosts will not get. The warnings are advisory, because
// Flux and rsync deliver files that git does not.
//
// There are none if git is missing or distrusts the owner of the repository, or if the tree is not delivered by git:
// it is in no work tree, the repository has no commit, or git tracks nothing in it.
func Warnings(ctx context.Context, tree source.Tree) schema.Diagnostics {
	return compare(ctx, tree).diagnostics()
}

// Committable returns a tree without the documents that no commit can have: those in submodules, and those that git ignores.
func Committable(ctx context.Context, tree source.Tree) source.Tree {
	c := compare(ctx, tree)

	tree.Files = slices.DeleteFunc(slices.Clone(tree.Files), func(f schema.File) bool {
		end := c.ends[f.Path]
		return c.index[end].mode == submoduleMode || c.found[finding{end, isIgnored}]
	})
	tree.Digest = source.Digest(tree.Files)
	return tree
}

func compare(ctx context.Context, tree source.Tree) *comparison {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	repo := repository{dir: tree.Resolved}
	prefix := "."
	if len(tree.Shared) > 0 {
		repo.dir, prefix = repo.locate(ctx)
	}

	c := &comparison{dir: repo.dir, prefix: prefix, index: repo.index(ctx)}
	c.found, c.untracked, c.ends = map[finding]bool{}, map[string]bool{}, map[string]string{}
	if len(c.index) == 0 {
		return c
	}

	documents := make(map[string][]byte)
	for _, file := range tree.Files {
		c.ends[file.Path] = c.follow(path.Join(prefix, file.Path))
		documents[c.ends[file.Path]] = file.Content
	}
	c.follow(path.Join(prefix, ignoreFile))

	// Hosts get no other part of the clone.
	delivered := append([]string{prefix}, tree.Shared...)
	maps.DeleteFunc(c.index, func(name string, _ entry) bool {
		return !slices.ContainsFunc(delivered, func(folder string) bool { return isBelow(name, folder) })
	})
	c.findMerged()

	ignored := repo.ignored(ctx, slices.Collect(maps.Keys(c.untracked)))
	for name := range c.untracked {
		if ignored[name] {
			c.add(name, isIgnored)
		} else {
			c.add(name, isUntracked)
		}
	}

	for name, e := range c.index {
		if e.mode == submoduleMode {
			c.add(name, isSubmodule)
		}
	}

	for name, filter := range repo.filters(ctx, slices.Collect(maps.Keys(c.index))) {
		content, isDocument := documents[name]
		if filter == "lfs" {
			c.add(name, isInLFS)
		} else if isDocument && !c.index[name].hasContent(content) { // by the filter, or by an edit that is not staged
			c.add(name, fmt.Sprintf(isFiltered, filter))
		}
	}
	return c
}

// comparison collects the differences between a directory and git's index.
type comparison struct {
	dir       string // the tree, or the clone if links leave the tree
	prefix    string // the tree in dir
	index     map[string]entry
	found     map[finding]bool
	untracked map[string]bool
	ends      map[string]string // the result of follow for each document
}

type finding struct{ name, message string }

func (c *comparison) add(name, message string) { c.found[finding{name, message}] = true }

// findMerged finds files that git distinguishes and the file system does not, because it ignores case as on macOS.
func (c *comparison) findMerged() {
	spellings := make(map[string]string, len(c.index))
	for name := range c.index {
		lower := strings.ToLower(name)
		other, isTaken := spellings[lower]
		spellings[lower] = name
		if !isTaken {
			continue
		}

		a, _ := os.Lstat(filepath.Join(c.dir, name)) // a missing file equals no other
		b, _ := os.Lstat(filepath.Join(c.dir, other))
		if os.SameFile(a, b) {
			c.add(name, isMerged)
			c.add(other, isMerged)
		}
	}
}

// follow resolves the path of a file that hosts need, and checks each symbolic link on the way. It returns the path
// without links, that of its submodule, or "" if there is none in the tree.
func (c *comparison) follow(name string) string {
	resolved, link := ".", ""
	pending := strings.Split(name, "/")

	for links := 0; len(pending) > 0; {
		next := path.Join(resolved, pending[0])
		pending = pending[1:]
		if next == ".." {
			c.add(link, leavesTree)
			return ""
		}

		info, err := os.Lstat(filepath.Join(c.dir, next))
		if err != nil || links > maxLinks {
			return ""
		}
		if c.index[next].mode == submoduleMode {
			return next
		}
		if info.IsDir() {
			resolved = next
			continue
		}

		if _, tracked := c.index[next]; !tracked {
			c.untracked[next] = true
		}

		target, err := os.Readlink(filepath.Join(c.dir, next))
		switch {
		case err != nil:
			return next
		case path.IsAbs(target):
			c.add(next, leavesTree)
			return ""
		}

		link = next
		links++
		pending = append(strings.Split(target, "/"), pending...)
	}
	return ""
}

// diagnostics returns the findings by path. Of those with the same message it lists a few, and counts the others.
func (c *comparison) diagnostics() schema.Diagnostics {
	byName := func(a, b finding) int { return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.message, b.message)) }

	var out schema.Diagnostics
	listed := make(map[string][]int) // indices in out, by message
	for _, f := range slices.SortedFunc(maps.Keys(c.found), byName) {
		if len(listed[f.message]) == maxListed {
			out[listed[f.message][maxListed-1]].More++
			continue
		}

		name, _ := filepath.Rel(c.prefix, f.name) // both are relative
		listed[f.message] = append(listed[f.message], len(out))
		out = append(out, schema.Diagnostic{
			Severity: schema.Warning, File: schema.Printable(name), Width: 1, Message: f.message, Advisory: true,
		})
	}
	return out
}
