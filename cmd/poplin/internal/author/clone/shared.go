package clone

import (
	"context"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/schema/source"
)

// Read reads the documents of an author's directory. It follows a symbolic link out of the directory if a commit can have the target.
func Read(ctx context.Context, dir string) (source.Tree, error) {
	var whole *WorkTree
	checked := map[string]error{} // several links to a folder lead to the same links in it

	return source.ReadInClone(dir, func(top, link string) error {
		if whole == nil {
			whole = openUnshared(ctx, top)
		}
		if _, ok := checked[link]; !ok {
			checked[link] = deploy.CheckLink(whole, link)
		}
		return checked[link]
	})
}

// EditPath returns the file that a command must write to change a path of a directory: the target, if the path has links.
// It refuses a target outside of the directory, because a change for one environment would reach the others.
func EditPath(dir, name string) (string, error) {
	target, err := (&WorkTree{dir: dir}).Resolve(name)
	if err != nil {
		return "", fmt.Errorf("cannot change %s: a symbolic link leads out of %s or in a circle, and other environments may share the file; "+
			"replace the link by a copy, or make the change by hand", filepath.Join(dir, name), dir)
	}
	return target, nil
}

// locate returns the top of the clone, and the path of the directory in it. That path is "." outside of git.
func (r repository) locate(ctx context.Context) (top, prefix string) {
	out, err := r.git(ctx, nil, "rev-parse", "--show-toplevel", "--show-prefix")
	if top, prefix, _ = strings.Cut(strings.TrimSuffix(out, "\n"), "\n"); err != nil {
		return r.dir, "."
	}
	return top, path.Clean(prefix)
}

// isBelow reports whether a path is a folder or lies in it.
func isBelow(name, folder string) bool {
	return folder == "." || name == folder || strings.HasPrefix(name, folder+"/")
}

// sharing describes the links that leave the directory of a WorkTree. Hosts get their targets in their place.
type sharing struct {
	whole    *WorkTree         // the clone
	prefix   string            // the directory in it
	replaced map[string]bool   // the links
	origins  map[string]string // the path in the clone of each file at or below such a link
	err      error             // why hosts refuse the links
}

// findShared sets w.shared, if the directory has links and is a part of a clone.
func (w *WorkTree) findShared(ctx context.Context) {
	top, prefix := repository{w.dir}.locate(ctx)
	if prefix == "." {
		return
	}

	names, _ := w.Names(".") // whoever needs an unreadable folder gets the error
	links := slices.DeleteFunc(names, func(name string) bool {
		target, _ := w.Target(name)
		return target == ""
	})
	if len(links) == 0 {
		return
	}

	s := &w.shared
	*s = sharing{whole: openUnshared(ctx, top), prefix: prefix, replaced: map[string]bool{}, origins: map[string]string{}}
	origins, err := deploy.Synced(s.whole, prefix)
	if s.err = err; err != nil {
		return
	}

	for _, link := range links {
		s.replaced[link] = origins[link] != path.Join(prefix, link)
	}
	for name, origin := range origins {
		if s.has(name) {
			s.origins[name] = origin
			w.index[name] = s.whole.index[origin]
		}
	}
}

// has reports whether a path is a link that is replaced, or lies below one.
func (s sharing) has(name string) bool {
	for ; len(s.replaced) > 0 && name != "." && name != "/"; name = path.Dir(name) {
		if s.replaced[name] {
			return true
		}
	}
	return false
}

// inClone returns the path in the clone that a path of the directory leads to.
func (s sharing) inClone(name string) string {
	resolved, err := deploy.Resolve(s.whole, path.Join(s.prefix, name))
	if err != nil { // hosts get the link itself
		return s.origins[name]
	}
	return resolved
}
