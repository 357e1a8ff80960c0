package gitsync

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/durable"
)

const (
	sparePrefix = "spare-"
	// maxRemoved limits the directories in removedDir.
	maxRemoved = 1000
)

func spareName() string { return sparePrefix + rand.Text() }

// published returns the published checkout with a name.
func (s *store) published(name string) *checkout {
	c := &checkout{dir: s.path(name), written: &s.written, spareName: name}
	if !strings.HasPrefix(name, sparePrefix) {
		c.spareName = spareName()
	}
	return c
}

// checkouts returns all published checkouts, the current one first.
func (s *store) checkouts() []*checkout {
	if s.current == nil {
		return slices.Clone(s.spares)
	}
	return append([]*checkout{s.current}, s.spares...)
}

// findSpares takes each published checkout but the current one for a spare, because any of them may be mounted.
// For the same reason, no spare is ever removed.
// It renames those that are named after a revision, which they will not keep.
func (s *store) findSpares() error {
	entries, err := os.ReadDir(s.path(""))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	found := make(map[string]bool)
	for _, entry := range entries {
		dir := s.path(entry.Name())
		if s.current != nil && dir == s.current.dir {
			continue
		}
		if !entry.IsDir() {
			continue // it matters only if it has the name of a revision, and switchTo reports that
		}

		found[dir] = true
		if !slices.ContainsFunc(s.spares, func(c *checkout) bool { return c.dir == dir }) {
			s.spares = slices.Insert(s.spares, 0, s.published(entry.Name()))
		}
	}
	s.spares = slices.DeleteFunc(s.spares, func(c *checkout) bool { return !found[c.dir] })

	for _, spare := range s.spares {
		if err := s.rename(spare, spare.spareName); err != nil {
			return err
		}
	}
	return nil
}

// addSpare creates an empty spare.
func (s *store) addSpare() (*checkout, error) {
	if !durable.Exists(s.path("")) {
		if err := closeRevisions(s.dir); err != nil {
			return nil, err
		}
	}

	spare := s.published(spareName())
	if err := os.MkdirAll(spare.dir, 0o755); err != nil {
		return nil, err
	}

	s.spares = append(s.spares, spare)
	return spare, nil
}

// tidy gives the installed revision to the spares, and prepares for the next one. r is nil if the last fetch has installed
// none. The spares then get the files behind the link: release 0.2.0 has left older and refused revisions in them.
func (s *store) tidy(ctx context.Context, r *revision) error {
	s.findCurrent()
	if s.delivered && r != nil {
		return s.writeDelivered(r) // its signature may have been verified since
	}
	if s.delivered || s.current == nil {
		return nil
	}

	if r == nil {
		if r = s.linkedRevision(); r == nil {
			return nil
		}
	}
	r = s.current.copyOf(r)

	if s.staged == nil {
		if err := s.stage(ctx, r); err != nil {
			return err
		}
	}
	if err := s.findSpares(); err != nil {
		return err
	}
	if len(s.spares) == 0 {
		if _, err := s.addSpare(); err != nil {
			return err
		}
	}

	return errors.Join(s.deliver(ctx, r), s.saveInventory(), s.pruneRemoved())
}

// linkedRevision describes the agent's files behind the link. It returns nil if they are invalid or edited,
// or may be older than those of a spare.
func (s *store) linkedRevision() *revision {
	c := s.current
	if len(s.written.ids) == 0 {
		c = &checkout{dir: c.dir} // only their owner tells the agent's files from others
	}
	if durable.HasEntry(filepath.Join(s.dir, switchingFile)) || c.rescan() != nil {
		return nil
	}

	r := &revision{id: s.linkedID(), files: make(map[string]blob), sha256: c.sha256}
	r.signed = s.readDelivered() == deliveredLine(r.id, true)
	for name, file := range c.files {
		if !c.owns(name) {
			return nil
		}
		if file.id != "" && (c.written != nil || file.stamp.owner == os.Geteuid()) {
			r.files[name] = file.blob
		}
	}

	if s.validate(r, s.current.dir) != nil {
		return nil
	}
	return r
}

// deliver updates the spares, and then deliveredFile. Strays do not hold that up, because no retry removes them.
func (s *store) deliver(ctx context.Context, r *revision) error {
	var errs error
	complete := true
	for _, spare := range s.spares {
		err := s.update(ctx, spare, r)
		errs = errors.Join(errs, err)
		complete = complete && (err == nil || errors.Is(err, fs.ErrPermission) || errors.Is(err, errKeptFull) || spare.equalsButForStrays(r))
	}
	if !complete {
		return errs
	}

	err := errors.Join(os.RemoveAll(filepath.Join(s.dir, switchingFile)), s.writeDelivered(r))
	s.delivered = err == nil
	return errors.Join(errs, err)
}

// update makes a spare equal to a revision that is valid.
func (s *store) update(ctx context.Context, spare *checkout, r *revision) error {
	changed, err := s.publish(ctx, spare, r, func() error { return nil })
	return errors.Join(err, durable.Flush(spare.dir, changed...))
}

// deliveredLine returns the content of deliveredFile. Scripts take the second word as proof of a verified signature.
func deliveredLine(id string, signed bool) string {
	if signed {
		return id + " signed\n"
	}
	return id + "\n"
}

// readDelivered returns the content of deliveredFile, or "".
func (s *store) readDelivered() string {
	content, _ := os.ReadFile(filepath.Join(s.dir, deliveredFile))
	return string(content)
}

// writeDelivered replaces deliveredFile, unless it is up to date.
func (s *store) writeDelivered(r *revision) error {
	line := deliveredLine(r.id, r.signed)
	if s.readDelivered() == line {
		return nil
	}

	file := filepath.Join(s.dir, deliveredFile)
	if err := os.WriteFile(file+".new", []byte(line), 0o644); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// pruneRemoved removes the oldest directories in removedDir beyond maxRemoved, unless a container has written to them.
func (s *store) pruneRemoved() error {
	dir := filepath.Join(s.dir, removedDir)
	entries, _ := os.ReadDir(dir) // it may not exist
	if len(entries) <= maxRemoved {
		return nil
	}

	emptied := make(map[string]time.Time)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			emptied[entry.Name()] = info.ModTime()
		}
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return emptied[b.Name()].Compare(emptied[a.Name()]) })

	var err error
	for _, entry := range entries[maxRemoved:] {
		if removeErr := unix.Rmdir(filepath.Join(dir, entry.Name())); removeErr != unix.ENOTEMPTY {
			err = errors.Join(err, removeErr)
		}
	}
	return err
}
