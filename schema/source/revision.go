package source

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"unicode"
	"unicode/utf8"

	"github.com/poplin-net/poplin/schema/text"
)

// head is the commit that is checked out in a git repository.
type head struct {
	hash   string // "" if it is unknown
	branch string // "" if HEAD is detached
}

// findRevision returns the revision of the tree. It is, in this order: the base name
// of the target of a symbolic link on the root's path, if it is a commit hash; the
// first line of the file .revision; git's HEAD. If it is "", the digest is used.
func findRevision(s *scan, lookups []lookup) string {
	name := ""
	for _, step := range lookups {
		if base := path.Base(step.link); isCommit(base) {
			name = base
		}
	}
	if name == "" {
		name = revisionFile(s)
	}
	return cmp.Or(name, s.git.hash)
}

// isCommit reports whether a name is a full or abbreviated commit hash. An
// abbreviated one must contain a letter, because digits only are more likely a date.
func isCommit(name string) bool {
	if len(name) < 7 || len(name) > 64 || strings.Trim(name, "0123456789abcdef") != "" {
		return false
	}
	return len(name) == 40 || len(name) == 64 || strings.ContainsAny(name, "abcdef")
}

// revisionFile returns the first line of the file .revision if it is a valid name, and else warns.
func revisionFile(s *scan) string {
	const name = ".revision"
	content, err := readSmall(s.resolved, name, 4096)
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	if err != nil {
		s.warn(name, 0, "this file has no effect: %v", rootCause(err))
		return ""
	}

	line, _, _ := strings.Cut(string(text.Decode(content)), "\n")
	switch line = strings.TrimSpace(line); {
	case !utf8.ValidString(line):
		s.warn(name, 1, "this file has no effect: the text is not UTF-8; save it as UTF-8")
	case !isName(line):
		s.warn(name, 1, "this file has no effect: a revision has at most 128 bytes, and no spaces or control characters")
	default:
		return line
	}
	return ""
}

// isName reports whether text from a file is safe to print.
func isName(text string) bool {
	bad := func(r rune) bool { return !unicode.IsPrint(r) || unicode.IsSpace(r) || r == unicode.ReplacementChar }
	return len(text) <= 128 && !strings.ContainsFunc(text, bad)
}

// findGit searches the resolved root and its parents for a git repository, as
// git does. It records the repository's lock and requests events for HEAD, and for
// its lock, which git removes after it has updated the branch. Repositories of /
// and /etc (etckeeper) are ignored, because they do not version the tree.
//
// The .git entry may be a link to another repository, or a file that names one
// (git worktree). In any case findGit returns only commit hashes and
// branch names.
func findGit(s *scan) head {
	for dir := s.resolved; dir != "/" && dir != "/etc"; dir = path.Dir(dir) {
		gitDir, ok := gitDirOf(dir)
		if !ok {
			continue
		}
		s.busy = gitLock(gitDir)
		if info, err := os.Lstat(gitDir); err == nil {
			for _, name := range []string{"HEAD", "HEAD.lock"} {
				s.watchName(gitDir, stampOf(info).id, name, false)
			}
		}
		return readHead(gitDir)
	}
	return head{}
}

// gitDirOf returns the real path of a folder's repository: .git, or in a worktree
// the path in the file .git (gitrepository-layout(5)).
func gitDirOf(dir string) (string, bool) {
	gitDir := path.Join(dir, ".git")
	if info, err := os.Stat(gitDir); err != nil || info.IsDir() {
		gitDir, err = filepath.EvalSymlinks(gitDir)
		return gitDir, err == nil
	}
	content, err := readSmall(dir, ".git", 4096)
	gitDir, ok := strings.CutPrefix(strings.TrimSpace(string(content)), "gitdir: ")
	if err != nil || !ok {
		return "", false
	}
	if !path.IsAbs(gitDir) {
		gitDir = path.Join(dir, gitDir)
	}
	gitDir, err = filepath.EvalSymlinks(gitDir)
	return gitDir, err == nil
}

// readHead resolves HEAD, which is a commit hash or a loose or packed reference.
func readHead(gitDir string) head {
	content, err := readSmall(gitDir, "HEAD", 4096)
	if err != nil {
		return head{}
	}
	text := strings.TrimSpace(string(content))
	ref, symbolic := strings.CutPrefix(text, "ref: ")
	if !symbolic {
		return head{hash: fullHash(text)}
	}
	if !fs.ValidPath(ref) || !strings.HasPrefix(ref, "refs/") {
		return head{}
	}
	hash := fullHash(looseRef(gitDir, ref))
	if hash == "" {
		return head{}
	}
	branch := strings.TrimPrefix(ref, "refs/heads/")
	if !isName(branch) || strings.ContainsAny(branch, `~^:?*[\`) { // git-check-ref-format(1)
		branch = ""
	}
	return head{hash, branch}
}

// looseRef resolves a reference. It searches the directory of the worktree, the
// common directory of the repository, and then its packed references.
func looseRef(gitDir, ref string) string {
	common := gitDir
	if content, err := readSmall(gitDir, "commondir", 4096); err == nil {
		if common = strings.TrimSpace(string(content)); !path.IsAbs(common) {
			common = path.Join(gitDir, common)
		}
	}
	for _, dir := range []string{gitDir, common} {
		if content, err := readSmall(dir, ref, 4096); err == nil {
			return strings.TrimSpace(string(content))
		}
	}
	packed, err := readSmall(common, "packed-refs", 16<<20)
	if err != nil {
		return ""
	}
	lines := bufio.NewScanner(bytes.NewReader(packed))
	for lines.Scan() {
		if hash, ok := strings.CutSuffix(lines.Text(), " "+ref); ok {
			return hash
		}
	}
	return ""
}

// fullHash returns text if it is a full SHA-1 or SHA-256 hash, else "".
func fullHash(text string) string {
	if (len(text) == 40 || len(text) == 64) && isCommit(text) {
		return text
	}
	return ""
}

// shortRevision abbreviates hashes and digests for display.
func shortRevision(revision string) string {
	if sum, ok := strings.CutPrefix(revision, "sha256:"); ok && len(sum) > 12 {
		return "sha256:" + sum[:12]
	}
	if fullHash(revision) != "" {
		return revision[:7]
	}
	return revision
}

// readSmall reads a regular file in a folder. It does not follow symbolic links
// out of the folder, and does not block on a FIFO.
func readSmall(dir, name string, limit int64) ([]byte, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > limit {
		return nil, fmt.Errorf("%s: not a file of at most %d bytes", name, limit)
	}
	return io.ReadAll(io.LimitReader(f, limit))
}
