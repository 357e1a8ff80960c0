package source

import (
	"fmt"
	"path"

	"github.com/poplin-net/poplin/schema"
)

// LinkCheck returns the reason why hosts would not get the target of a symbolic link, or nil.
// top is the real path of a git clone, and link is relative to it.
type LinkCheck func(top, link string) error

// ReadInClone is like Read for the directory of an author, whose symbolic links are replaced before hosts get it.
// A link may lead anywhere within the git clone that has the directory, if check allows it. A link that leads nowhere is in Unsafe.
func ReadInClone(root string, check LinkCheck) (Tree, error) {
	r := newReader()
	r.checkLink = check
	return r.readStable(root)
}

// findClone returns the top of the git clone that has a real path, or else that path. Like findGit, it ignores / and /etc.
func findClone(resolved string) string {
	for dir := resolved; dir != "/" && dir != "/etc"; dir = path.Dir(dir) {
		if _, ok := gitDirOf(dir); ok {
			return dir
		}
	}
	return resolved
}

// belowTop returns the path that a name in the root has below the top.
func (s *scan) belowTop(name string) string {
	inside, _ := relativeTo(s.top, path.Join(s.resolved, name))
	return inside
}

// share records a link that leads out of the root, and stays in the clone. real and target are below the top.
func (w *walker) share(name, real, target string) error {
	if err := w.scan.checkLink(w.scan.top, real); err != nil {
		return fmt.Errorf("%w: %s: %w; correct or %s", ErrRefused, name, err, entryRemedy)
	}

	w.scan.shared = append(w.scan.shared, target)
	return nil
}

// skipDangling records a link that leads nowhere and has no document's name. It may have been a folder of documents.
func (w *walker) skipDangling(name, target string) {
	s := w.scan
	s.dangling = append(s.dangling, fmt.Sprintf("%s -> %.80s", escapeInvalid(name), escapeInvalid(target)))

	if s.checkLink == nil {
		s.warn(name, 0, "this symbolic link to %.80q leads nowhere, and is skipped; %s", target, entryRemedy)
	} else if len(s.unsafe) < maxWarnings {
		message := fmt.Sprintf("a restriction may be lost: this symbolic link to %.80q leads nowhere; correct or %s", target, entryRemedy)
		s.unsafe = append(s.unsafe, diagnosticAt(schema.Error, name, 0, message))
	}
}
