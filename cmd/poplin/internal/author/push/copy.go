package push

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/poplin-net/poplin/schema/source"
)

// Copy is a private copy of all that a push sends. Later edits of the user's directory do not change it.
type Copy struct {
	Dir   string
	Files Manifest
	// Patterns is the content of source.IgnoreFile.
	Patterns []byte
	// Omitted has the documents of the user's directory that git ignores.
	Omitted []string
}

// NewCopy copies the files of dir into the empty directory into, with the targets of links in their place.
// If they are those of a commit, and have no source.RevisionFile, it adds one that names the commit.
func NewCopy(ctx context.Context, dir, into string) (*Copy, error) {
	l, err := list(ctx, dir)
	if err != nil {
		return nil, err
	}

	c := &Copy{Dir: into, Files: Manifest{}}
	for name, origin := range l.origins {
		if err := errors.Join(ctx.Err(), c.addFile(name, origin)); err != nil {
			return nil, err
		}
	}

	if commit := l.commit(); commit != "" && l.origins[source.RevisionFile] == "" {
		if err := c.add(source.RevisionFile, strings.NewReader(commit+"\n"), 0o644); err != nil {
			return nil, err
		}
	}
	return c, c.findOmitted(ctx, l)
}

func (c *Copy) addFile(name, origin string) error {
	file, err := os.Open(origin)
	if err != nil {
		return err
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return err
	}
	return c.add(name, file, info.Mode())
}

func (c *Copy) add(name string, content io.Reader, mode fs.FileMode) error {
	target := filepath.Join(c.Dir, name)
	if err := os.MkdirAll(filepath.Dir(target), 0o700); err != nil {
		return err
	}

	file, err := os.OpenFile(target, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}

	described, err := describe(file, content)
	c.Files[name] = described.withMode(mode)
	return errors.Join(err, file.Close())
}

// findOmitted sets Patterns and Omitted. It fails for a folder that git has left out because it cannot read it.
func (c *Copy) findOmitted(ctx context.Context, l *lister) error {
	c.Patterns, _ = os.ReadFile(filepath.Join(c.Dir, source.IgnoreFile)) // there need not be one
	filter, _ := source.ParseFilter(c.Patterns)                          // the validation reports the error

	found, err := c.Files.extrasIn(os.DirFS(l.dir), filter)
	for _, name := range found.unreadable {
		if l.top != "" && !isIgnoredByGit(ctx, filepath.Join(l.dir, name)) {
			return fmt.Errorf("the folder %s cannot be read: %w", name, os.ErrPermission)
		}
	}

	c.Omitted = found.documents
	return err
}

// Send writes the contents of some files, one after the other.
func (c *Copy) Send(to io.Writer, names []string) error {
	for _, name := range names {
		if _, ok := c.Files[name]; !ok {
			return fmt.Errorf("the host asks for %q, which is no file of this push", name)
		}

		file, err := os.Open(filepath.Join(c.Dir, name))
		if err != nil {
			return err
		}

		_, err = io.Copy(to, file)
		if err := errors.Join(err, file.Close()); err != nil {
			return err
		}
	}
	return nil
}
