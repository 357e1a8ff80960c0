// Package files brings the files of a commit from the checkout of `poplin sync` into the directory of a project.
//
// Containers can write to both places, and this package runs as root. So it follows no symbolic link in them, opens only
// regular files, and never changes a file in place. Errors that a person can correct are deploy.Error values.
// No error has the content of a file.
package files

import (
	"crypto/sha1"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
)

// Entry is a version of a file or a symbolic link.
type Entry struct {
	// ID is that of git's blob.
	ID string `json:"id"`
	// Mode is 0644, 0755 or fs.ModeSymlink; or 0600 for a decrypted file.
	Mode fs.FileMode `json:"mode"`
}

// Has reports whether the entry has some content.
func (e Entry) Has(content []byte) bool { return slices.Contains(textIDs(string(content)), e.ID) }

func (e Entry) isLink() bool { return e.Mode&fs.ModeSymlink != 0 }

func isExecutable(mode fs.FileMode) bool { return mode&0o100 != 0 }

// List has the files of a project by their paths, which have slashes and are relative to the project.
type List map[string]Entry

func (l List) names() []string { return slices.Sorted(maps.Keys(l)) }

// blobIDs returns the IDs of some content in both of git's object formats. It reads at most size bytes.
func blobIDs(content io.Reader, size int64) ([]string, error) {
	short := sha1.New()
	long := sha256.New()
	both := io.MultiWriter(short, long)

	fmt.Fprintf(both, "blob %d\x00", size)
	if _, err := io.Copy(both, io.LimitReader(content, size)); err != nil {
		return nil, err
	}
	return []string{hex.EncodeToString(short.Sum(nil)), hex.EncodeToString(long.Sum(nil))}, nil
}

func textIDs(text string) []string {
	ids, _ := blobIDs(strings.NewReader(text), int64(len(text))) // reading a string cannot fail
	return ids
}

// refuse returns a deploy.Error. It stays on one line, whatever the names of files are.
func refuse(what, remedy string) error {
	printable := func(r rune) rune {
		if r < ' ' {
			return '?'
		}
		return r
	}
	return deploy.Error{What: strings.Map(printable, what), Remedy: strings.Map(printable, remedy)}
}

// Below returns the files at a path of the project, or in that directory.
func (l List) Below(dir string) List {
	out := List{}
	for name, entry := range l {
		if rest, ok := strings.CutPrefix(name, dir); dir == "." || (ok && (rest == "" || rest[0] == '/')) {
			out[name] = entry
		}
	}
	return out
}

// Below returns a path relative to a directory, if it is that directory or in it.
func Below(dir, path string) (string, bool) {
	relative, err := filepath.Rel(dir, path)
	return relative, err == nil && filepath.IsLocal(relative)
}

// AreSame reports whether two paths lead to the same file.
func AreSame(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}
