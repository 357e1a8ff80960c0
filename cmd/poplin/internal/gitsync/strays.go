package gitsync

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/source"
)

// A stray is an entry of a published checkout that the agent has not written, or that somebody has changed since.
// It stays in its place, unless a revision needs that place or the daemon would read it. It is never deleted.

const (
	// keptDir has the strays that were in the way, as NUMBER/PATH.
	keptDir = "kept"
	// maxKept limits the versions of one path in keptDir. A container may change a file again each time it is restored.
	maxKept = 10
	// maxCheckouts is the number of checkouts from which the agent vacates one, and adds no other.
	maxCheckouts = 16
	// hiddenPrefix starts the names that vacate gives. The daemon reads no name with a leading dot.
	hiddenPrefix = ".kept-"
)

var errKeptFull = errors.New("too many versions of it are kept already")

// owns reports whether the agent has written a file as the last scan has found it.
func (c *checkout) owns(file string) bool {
	if c.written == nil {
		return true
	}

	found := c.files[file]
	ids := c.written.ids[file]
	if slices.Contains(ids, found.id) {
		return true
	}

	// A former source may have used the other hash function.
	if !slices.ContainsFunc(ids, func(id string) bool { return len(id) != len(found.id) }) {
		return false
	}
	var st unix.Stat_t
	other := checkout{dir: c.dir, sha256: !c.sha256}
	return unix.Lstat(filepath.Join(c.dir, file), &st) == nil && slices.Contains(ids, other.identify(file, &st).id)
}

// strays returns the strays that the last scan has found, in order. A directory stands for all that is in it.
func (c *checkout) strays() []string {
	names := slices.Clone(c.unknown)
	for file := range c.files {
		if !c.owns(file) {
			names = append(names, file)
		}
	}

	slices.Sort(names)
	return names
}

// isReadOnly reports whether the agent cannot change a directory, as when a container has created it or taken it over.
func (c *checkout) isReadOnly(dir string) bool {
	return unix.Access(filepath.Join(c.dir, dir), unix.R_OK|unix.W_OK|unix.X_OK) == unix.EACCES
}

// equalsButForStrays reports whether the directory has all files of a revision, and no others that the agent should remove.
func (c *checkout) equalsButForStrays(r *revision) bool {
	return c.scanFor(r) == nil && len(c.outdated(r)) == 0
}

// outdated returns the files that the agent has yet to write or remove for a revision, by the last scan and in order.
func (c *checkout) outdated(r *revision) []string {
	var names []string
	for file, want := range r.files {
		// A database takes over its directory, and nobody needs the file that has made git create it.
		isPlaceholder := slices.Contains([]string{".gitkeep", ".keep", ".gitignore"}, path.Base(file))
		if c.files[file].blob != want && (!isPlaceholder || !c.isReadOnly(path.Dir(file))) {
			names = append(names, file)
		}
	}

	for file := range c.files {
		if _, wanted := r.files[file]; !wanted && c.owns(file) && !c.isReadOnly(path.Dir(file)) {
			names = append(names, file)
		}
	}

	slices.Sort(names)
	return names
}

// isStuck reports whether the agent cannot replace a file until a person helps.
func (s *store) isStuck(c *checkout, file string) bool {
	for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
		if c.isReadOnly(dir) {
			return true
		}
	}
	return !c.owns(file) && durable.HasEntry(filepath.Join(s.dir, keptDir, strconv.Itoa(maxKept), file))
}

// canStay is like canServe for the checkout that has been behind the link. If that has data, it may also have outdated
// files that are stuck and are no documents. Otherwise one such file would take the data of all projects from its path.
func (s *store) canStay(c *checkout, r *revision) bool {
	if c.scanFor(r) != nil {
		return false
	}

	outdated := c.outdated(r)
	if len(outdated) == 0 {
		return s.hasDocuments(c)
	}

	mustChange := func(file string) bool { return !s.isStuck(c, file) || source.Affects(c.dir, file) }
	data := slices.DeleteFunc(c.strays(), func(name string) bool { return slices.Contains(outdated, name) })

	return !slices.ContainsFunc(outdated, mustChange) && len(describeStrays(c.dir, data)) > 0 && s.hasDocuments(c)
}

// isStray reports whether name exists, and is not a file of the agent. It notices changes since the last scan.
func (s *changeSet) isStray(name string) bool {
	var st unix.Stat_t
	if s.checkout.written == nil || unix.Lstat(filepath.Join(s.checkout.dir, name), &st) != nil {
		return false
	}
	return s.checkout.files[name].stamp != stampOf(&st) || !s.checkout.owns(name)
}

// setAside moves name into keptDir if it is a stray. Open files and mounts of it stay intact.
func (s *changeSet) setAside(name string) error {
	if !s.isStray(name) {
		return nil
	}

	if err := s.keep(name); err != nil {
		return fmt.Errorf("move %s to %s: %w", filepath.Join(s.checkout.dir, name), s.keptDir, err)
	}

	for dir := range s.changed {
		if strings.HasPrefix(dir+"/", name+"/") {
			delete(s.changed, dir)
		}
	}
	s.changed[path.Dir(name)] = true
	return nil
}

// keep moves an entry below the first number in keptDir at which its path is free.
func (s *changeSet) keep(name string) error {
	if err := os.MkdirAll(s.keptDir, 0o700); err != nil {
		return err
	}
	kept, err := os.OpenRoot(s.keptDir)
	if err != nil {
		return err
	}
	defer kept.Close()

	for n := 1; n <= maxKept; n++ {
		target := path.Join(strconv.Itoa(n), name)
		if _, err := kept.Lstat(target); !errors.Is(err, fs.ErrNotExist) {
			continue
		}

		if err := kept.MkdirAll(path.Dir(target), 0o755); err != nil {
			return err
		}
		err := s.inParent(name, func(parent int, base string) error {
			return unix.Renameat(parent, base, unix.AT_FDCWD, filepath.Join(s.keptDir, target))
		})
		return errors.Join(err, durable.Flush(s.keptDir, path.Dir(target)))
	}
	return errKeptFull
}

// setAsideDocuments sets aside the strays that would change what the daemon reads.
func (s *changeSet) setAsideDocuments() error {
	c := s.checkout
	if len(c.strays()) == 0 {
		return nil
	}
	if err := c.rescan(); err != nil {
		return err
	}

	var err error
	for _, name := range c.strays() {
		if _, wanted := s.revision.files[name]; !wanted && source.Affects(c.dir, name) {
			err = cmp.Or(err, s.setAside(name))
		}
	}
	return err
}

// vacate gives hidden names to the strays and the read-only directories, so that the checkout can take any revision.
// They stay in their directories: Linux moves a directory to another parent only for a user who can write to it.
func (c *checkout) vacate() {
	readOnly := slices.DeleteFunc(slices.Clone(c.dirs), func(dir string) bool { return !c.isReadOnly(dir) })

	for _, name := range append(readOnly, c.strays()...) {
		dir, base := filepath.Split(filepath.Join(c.dir, name))
		if !strings.HasPrefix(base, hiddenPrefix) {
			_ = os.Rename(dir+base, fmt.Sprintf("%s%s%.50s-%s", dir, hiddenPrefix, base, rand.Text())) // the caller checks the result
		}
	}
}

// followStrays points the link to a checkout with strays, so that a container finds its data again after a restart.
// Of several it prefers former, which was behind the link before r was installed, and may be nil.
func (s *store) followStrays(ctx context.Context, r *revision, former *checkout) error {
	if err := s.findSpares(); err != nil {
		return err
	}

	candidates := s.checkouts()
	if i := slices.Index(candidates, former); i > 0 {
		candidates = slices.Insert(slices.Delete(candidates, i, i+1), 0, former)
	}

	// An empty directory may be mounted and get data later. It gives way only to a checkout with data that has it too.
	var withData, withDirs []*checkout
	for _, c := range candidates {
		lacks := func(dir string) bool { return !durable.HasEntry(filepath.Join(c.dir, dir)) }

		switch {
		case c.scanFor(r) != nil:
		case slices.Contains(withDirs, former) && slices.ContainsFunc(former.unknown, lacks):
		case len(describeStrays(c.dir, c.strays())) > 0:
			withData = append(withData, c)
		case len(c.unknown) > 0:
			withDirs = append(withDirs, c)
		}
	}

	for _, c := range append(withData, withDirs...) {
		if c == s.current {
			break
		}

		if !s.delivered {
			_ = s.update(ctx, c, s.current.copyOf(r)) // tidy tries again, and reports the error
		}

		isUsable := s.canServe
		if c == former {
			isUsable = s.canStay
		}
		if isUsable(c, r) && len(c.strays()) > 0 {
			return s.switchTo(c, r.name, nil)
		}
	}
	return nil
}
