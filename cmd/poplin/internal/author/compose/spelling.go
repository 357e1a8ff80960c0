package compose

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// hasOtherCase reports whether a path exists only because the file system ignores case, as on macOS. Hosts would not find it.
func hasOtherCase(files fs.FS, name string) bool {
	if _, err := fs.Lstat(files, strings.ToUpper(name)); err != nil {
		return false // case matters here, so no directory needs to be read
	}

	for ; name != "."; name = path.Dir(name) {
		base := path.Base(name)
		entries, _ := fs.ReadDir(files, path.Dir(name)) // an unreadable directory proves nothing

		isExact := func(e fs.DirEntry) bool { return e.Name() == base }
		isSimilar := func(e fs.DirEntry) bool { return strings.EqualFold(e.Name(), base) }
		if !slices.ContainsFunc(entries, isExact) && slices.ContainsFunc(entries, isSimilar) {
			return true
		}
	}
	return false
}
