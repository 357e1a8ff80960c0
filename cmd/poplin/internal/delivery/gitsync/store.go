package gitsync

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/delivery/syncstate"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// revisionsDir has the checkouts. The scripts in examples/sync use the same layout.
const revisionsDir = "revisions"

// store has two checkouts: the one behind the link, and a spare one. A new revision is written into
// the spare, and the two change places. Only files that differ are written, and unlike hard links,
// that leaves the files behind the link untouched. A reader that is still in the spare notices
// the change, because package source resolves the link again after it has read a tree.
type store struct {
	dir            string
	current, spare *checkout // nil if there is none
	parser         *parser.Parser
	validated      *revision // the last revision that was valid
}

// linked returns the name of the directory behind the link, or "".
func (s *store) linked() string {
	target, err := os.Readlink(filepath.Join(s.dir, syncstate.Link))
	if err != nil {
		return ""
	}
	return filepath.Base(target)
}

// linkedID returns the commit or digest behind the link, or "".
func (s *store) linkedID() string {
	if name := s.linked(); isCommit(name) {
		return name
	}

	content, _ := os.ReadFile(filepath.Join(s.dir, syncstate.Link, revisionFile))
	if id := strings.TrimSpace(string(content)); revisionLabel.MatchString(id) {
		return id
	}
	return ""
}

func (s *store) path(name string) string { return filepath.Join(s.dir, revisionsDir, name) }

// install validates a revision, and points the link to it. It reports whether that has changed anything.
func (s *store) install(ctx context.Context, r *revision) (bool, error) {
	if name := s.linked(); name == "" {
		s.current = nil
	} else if s.current == nil || s.current.dir != s.path(name) {
		s.current = &checkout{dir: s.path(name)}
	}

	if s.linked() == r.name && s.current.equals(r) {
		return false, s.validate(r, s.current.dir)
	}

	if err := checkNames(r); err != nil {
		return false, err
	}
	if err := s.fillSpare(ctx, r, func() error { return s.validate(r, s.spare.dir) }); err != nil {
		return false, err
	}
	return true, s.switchTo(r.name)
}

// fillSpare makes the spare equal to a revision. It calls check while it waits for the disk.
func (s *store) fillSpare(ctx context.Context, r *revision, check func() error) error {
	changed, err := s.updateSpare(ctx, r)
	if err != nil {
		s.dropSpare()
		return err
	}

	flushed := make(chan error, 1)
	go func() { flushed <- flush(s.spare.dir, changed...) }()
	invalid := check()

	if err := <-flushed; err != nil {
		s.dropSpare()
		return err
	}
	return invalid
}

// updateSpare gives the spare a random name first: a symbolic link that leaves the tree must not find a way back.
func (s *store) updateSpare(ctx context.Context, r *revision) ([]string, error) {
	dir := s.path("spare-" + rand.Text())
	if s.spare == nil || os.Rename(s.spare.dir, dir) != nil {
		s.spare = &checkout{}
	}
	s.spare.dir = dir

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return s.spare.update(ctx, r)
}

// dropSpare gives up a spare in an unknown state.
func (s *store) dropSpare() {
	_ = os.RemoveAll(s.spare.dir) // tidy tries again
	s.spare = nil
}

// validate refuses a revision that the daemon could not read or parse. dir has its files.
func (s *store) validate(r *revision, dir string) error {
	if s.validated == r {
		return nil
	}

	const remedy = "correct the documents; `poplin validate` lists all errors"
	tree, err := source.Read(dir)
	switch {
	case errors.Is(err, source.ErrEmpty):
		return refuse(r.id, "it has no *.yaml, *.yml or *.json file", "add the documents, or correct --path")
	case errors.Is(err, source.ErrRefused):
		return refuse(r.id, strings.TrimSuffix(err.Error(), " (in "+dir+")"), remedy)
	case err != nil:
		return err
	}

	config, diagnostics := s.parser.Parse(tree.Files)
	if config != nil {
		s.validated = r
		return nil
	}

	reason := "the documents are invalid"
	if i := slices.IndexFunc(diagnostics, func(d schema.Diagnostic) bool { return d.Severity == schema.Error }); i >= 0 {
		reason += ": " + strings.Replace(diagnostics[i].String(), "error: ", "", 1)
	}
	if more := diagnostics.Errors() - 1; more > 0 {
		reason += fmt.Sprintf(" (and %s)", schema.Plural(more, "more error"))
	}
	return refuse(r.id, reason, remedy)
}

// switchTo names the spare after its revision, and points the link to it.
func (s *store) switchTo(name string) error {
	dir := s.path(name)
	former := s.spare.dir

	// The directory exists if it is damaged, or if the revision was installed before.
	err := unix.Renameat2(unix.AT_FDCWD, former, unix.AT_FDCWD, dir, unix.RENAME_EXCHANGE)
	if err != nil {
		err = errors.Join(os.RemoveAll(dir), os.Rename(former, dir))
	}
	if err != nil {
		return err
	}

	next := s.spare
	next.dir = dir
	s.spare = nil
	if err := flush(s.dir, revisionsDir); err != nil {
		return err
	}
	if err := replaceLink(filepath.Join(revisionsDir, name), filepath.Join(s.dir, syncstate.Link)); err != nil {
		return err
	}

	// The former checkout may be changed only when no power failure can bring back the link to it.
	previous := s.current
	s.current = next
	if err := flush(s.dir, "."); err != nil {
		return err
	}
	if previous != nil && previous.dir != dir && previous.files != nil {
		s.spare = previous
	}
	return nil
}

// replaceLink atomically creates or replaces a symbolic link.
func replaceLink(target, link string) error {
	temporary := link + ".new"
	if err := os.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Symlink(target, temporary); err != nil {
		return err
	}
	return os.Rename(temporary, link)
}

// tidy prepares for the revision after r, which is installed: it creates a spare, and removes other directories.
func (s *store) tidy(ctx context.Context, r *revision) error {
	if s.spare == nil {
		if err := s.fillSpare(ctx, r, func() error { return nil }); err != nil {
			return err
		}
	}

	entries, err := os.ReadDir(s.path(""))
	for _, entry := range entries {
		if dir := s.path(entry.Name()); dir != s.current.dir && dir != s.spare.dir {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	return err
}
