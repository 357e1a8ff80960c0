package gitsync

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/overlay/durable"
)

const (
	// inventoryFile has inventoryHeader, and then a line for each version of a file: the ID of its blob, and its quoted path.
	inventoryFile   = "written"
	inventoryHeader = "version 1\n"
)

// inventory lists the files that the agent has written into the published checkouts. The agent deletes or replaces a
// file only if both its path and its content are listed. So a lost inventory makes it keep too much, never too little.
type inventory struct {
	ids   map[string][]string // of the blobs, by path
	dirs  map[string]bool     // the parents of the files
	added *revision           // the last argument of addRevision
}

func (in *inventory) add(file, id string) {
	if in.ids == nil {
		in.ids = make(map[string][]string)
		in.dirs = make(map[string]bool)
	}

	if id != "" && !slices.Contains(in.ids[file], id) {
		in.ids[file] = append(in.ids[file], id)
	}
	for dir := path.Dir(file); !in.dirs[dir]; dir = path.Dir(dir) {
		in.dirs[dir] = true
	}
}

func (in *inventory) addRevision(r *revision) {
	if in.added == r {
		return
	}

	for file, b := range r.files {
		in.add(file, b.id)
	}
	in.added = r
}

// hasPath reports whether the agent has written a file or a directory with a name.
func (in *inventory) hasPath(name string) bool { return in.dirs[name] || len(in.ids[name]) > 0 }

// load adds the readable lines of the inventory in the agent's directory.
func (in *inventory) load(dir string) {
	content, _ := os.ReadFile(filepath.Join(dir, inventoryFile))
	lines, ok := strings.CutPrefix(string(content), inventoryHeader)
	if !ok {
		return
	}

	for line := range strings.SplitSeq(lines, "\n") {
		id, quoted, _ := strings.Cut(line, " ")
		if file, err := strconv.Unquote(quoted); err == nil {
			in.add(file, id)
		}
	}
}

func (in *inventory) save(dir string) error {
	content := []byte(inventoryHeader)
	for _, file := range slices.Sorted(maps.Keys(in.ids)) {
		for _, id := range in.ids[file] {
			content = fmt.Appendf(content, "%s %q\n", id, file)
		}
	}
	return durable.Replace(filepath.Join(dir, inventoryFile), content)
}

// recall loads the inventory, and adds the revisions that were installed without an entry in it: by an agent that was killed,
// by a release up to 0.3.0, or by a script of examples/sync. It must run before a fetch replaces what the source remembers.
func (s *store) recall(ctx context.Context, source fetcher) {
	s.written.load(s.dir)

	for _, r := range source.fetchedEarlier(ctx, entryNames(s.path(""))) {
		s.written.addRevision(r)
	}
}

// saveInventory drops the files that no checkout has any more, and saves the rest.
func (s *store) saveInventory() error {
	var present inventory
	for _, c := range s.checkouts() {
		if c.rescan() != nil {
			return s.written.save(s.dir)
		}

		for name, file := range c.files {
			if c.owns(name) {
				present.add(name, file.id)
			}
		}
	}

	s.written = present
	return s.written.save(s.dir)
}
