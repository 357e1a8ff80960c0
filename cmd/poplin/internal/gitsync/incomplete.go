package gitsync

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/schema"
)

// lfsPointerStart starts the file that Git LFS commits in place of the content.
const lfsPointerStart = "version https://git-lfs.github.com/spec/"

// inspector finds what a clone has and a checkout lacks.
type inspector struct {
	last     *revision
	pointers map[blob]bool // for each file of last, whether it is a pointer of Git LFS
}

// inspect adds the warnings to a revision, once. dir has its files. It reads only those that the last revision did not have.
func (in *inspector) inspect(r *revision, dir string) {
	if in.last == r {
		return
	}

	var pointers, dangling []string
	known := in.pointers
	*in = inspector{last: r, pointers: make(map[blob]bool, len(r.files))}
	for name, b := range r.files {
		if b.isLink {
			if _, err := os.Stat(filepath.Join(dir, name)); err != nil && !os.IsPermission(err) {
				dangling = append(dangling, name)
			}
			continue
		}

		isPointer, ok := known[b]
		if !ok {
			isPointer = isLFSPointer(filepath.Join(dir, name))
		}
		in.pointers[b] = isPointer
		if isPointer {
			pointers = append(pointers, name)
		}
	}

	warn := func(names []string, what, noun, remedy string) {
		if len(names) > 0 {
			r.warnings = append(r.warnings, syncstate.Warning{Code: syncstate.Incomplete, What: what + countAndList(names, noun), Remedy: remedy})
		}
	}
	warn(r.submodules, submodulesAreMissing, "submodule",
		"commit the files themselves, for example with `git subtree`, or move the submodule out of the synced path")
	warn(pointers, "hosts get a pointer of Git LFS instead of the content of ", "file",
		"run `git lfs untrack` and `git add --renormalize`, or move the file out of the synced path")
	warn(dangling, "this host lacks the target of ", "symbolic link",
		"commit the target below the synced path and make the link relative, or remove the link")
}

const submodulesAreMissing = "hosts do not get the files of "

func isLFSPointer(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()

	start := make([]byte, len(lfsPointerStart))
	_, err = io.ReadFull(f, start)
	return err == nil && string(start) == lfsPointerStart
}

// countAndList returns the number of names and the first of them, in a few hundred bytes: "5 files: a, b, c, …".
func countAndList(names []string, noun string) string {
	const maxNames = 3

	var listed []string
	for _, name := range slices.Sorted(slices.Values(names))[:min(len(names), maxNames)] {
		listed = append(listed, fmt.Sprintf("%.80s", name))
	}
	if len(names) > maxNames {
		listed = append(listed, "…")
	}
	return schema.Plural(len(names), noun) + ": " + strings.Join(listed, ", ")
}
