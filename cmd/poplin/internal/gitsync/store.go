package gitsync

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// The entries of the directory that belong to the store.
const (
	// revisionsDir has the published checkouts. The script in examples/sync uses the same layout.
	revisionsDir = "revisions"
	// stagingDir is private. It has the checkout that is validated, and new files before they are renamed.
	stagingDir = "staging"
	// removedDir has the directories that revisions have removed; see changeSet.retire.
	removedDir = "removed"
	// switchingFile exists while a spare may be newer than the checkout behind the link.
	switchingFile = "switching"
	// deliveredFile has the deliveredLine of the revision that all published checkouts have. docs/reference/files.md describes it.
	deliveredFile = "delivered"
)

// store validates a revision in a private checkout, copies it into a spare one, and points the link to that.
// The former checkout becomes a spare, and gets the revision too, because a container may have mounted a part of it.
// If it has strays, the link then returns to it.
//
// Only files that differ are written, and unlike hard links, that leaves the files behind the link untouched. A reader
// that is still in a spare notices the change, because package source resolves the link again after it has read a tree.
type store struct {
	dir       string
	staged    *checkout   // nil if there is none
	current   *checkout   // behind the link; nil if there is none
	spares    []*checkout // usually one
	delivered bool        // the spares were updated after the last switch
	outdated  []string    // the files behind the link that lack the installed revision; see canStay
	written   inventory
	inspector inspector
	parser    *parser.Parser
	validated *revision // the last revision that was valid
	digest    string    // of its documents
	described *revision // in the manifest
	refused   string    // the name of the last revision that was not valid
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
	if id := strings.TrimSpace(string(content)); revisionLabel().MatchString(id) {
		return id
	}
	return ""
}

func (s *store) path(name string) string { return filepath.Join(s.dir, revisionsDir, name) }

// findCurrent follows the link, which a person may have changed.
func (s *store) findCurrent() {
	if name := s.linked(); name == "" {
		s.current = nil
	} else if s.current == nil || s.current.dir != s.path(name) {
		s.current = s.published(name)
		s.delivered = false
	}
}

// install validates a revision, and points the link to it. It reports whether that has changed anything.
func (s *store) install(ctx context.Context, r *revision) (bool, error) {
	s.findCurrent()
	former := s.current

	switched, err := s.link(ctx, r)
	if err == nil {
		s.written.addRevision(r)
		err = s.followStrays(ctx, r, former)
		s.outdated = s.current.outdated(r)
		s.inspector.inspect(r, s.current.dir)
	}

	// The documents may be invalid only because some are missing.
	if refused, ok := errors.AsType[*RefusedError](err); ok && len(r.submodules) > 0 {
		refused.Reason += "; " + submodulesAreMissing + countAndList(r.submodules, "submodule")
	}
	return switched, err
}

// link is the part of install for which the daemon waits.
func (s *store) link(ctx context.Context, r *revision) (bool, error) {
	if s.linked() == r.name && s.current.equals(r) {
		return false, s.validate(r, s.current.dir)
	}

	if err := checkNames(r); err != nil {
		return false, err
	}
	if err := s.stage(ctx, r); err != nil {
		return false, err
	}

	if s.linked() == r.name && s.validate(r, s.staged.dir) == nil && s.canStay(s.current, r) {
		return false, nil
	}

	// Each fetch brings a refused revision again, and must not write its files again.
	validate := sync.OnceValue(func() error { return s.validate(r, s.staged.dir) })
	if s.refused == r.name && validate() != nil {
		return false, validate()
	}

	// Validation needs the processor, and the preparation of a spare needs the disk.
	var validation sync.WaitGroup
	defer validation.Wait()
	validation.Go(func() { _ = validate() }) // fillSpare gets the result

	next, changed, err := s.fillSpare(ctx, s.staged.copyOf(r), validate)
	if validate() != nil {
		s.refused = r.name
	}
	if err != nil {
		return false, cmp.Or(validate(), err)
	}
	return true, s.switchTo(next, r.name, changed)
}

// canServe reports whether a checkout differs from the validated revision only by strays that do not change the documents.
func (s *store) canServe(c *checkout, r *revision) bool {
	return c.equalsButForStrays(r) && s.hasDocuments(c)
}

// hasDocuments reports whether the daemon would read the documents of the validated revision in a checkout.
func (s *store) hasDocuments(c *checkout) bool {
	tree, err := source.Read(c.dir)
	if errors.Is(err, source.ErrUnstable) { // a container keeps creating files
		return !slices.ContainsFunc(c.strays(), func(name string) bool { return source.Affects(c.dir, name) })
	}
	return err == nil && tree.Digest == s.digest
}

// stage makes the private checkout equal to a revision. It is not flushed, because no later agent uses it.
// It gets a random name first: a symbolic link that leaves the tree must not find a way back.
func (s *store) stage(ctx context.Context, r *revision) error {
	parent := filepath.Join(s.dir, stagingDir)
	dir := filepath.Join(parent, rand.Text())

	staged := s.staged
	s.staged = nil
	if staged == nil || os.Rename(staged.dir, dir) != nil {
		staged = &checkout{}
		if err := errors.Join(os.RemoveAll(parent), os.MkdirAll(dir, 0o700)); err != nil {
			return err
		}
	}
	staged.dir = dir

	changes, err := staged.prepare(ctx, r, parent)
	if err == nil {
		defer changes.close()
		err = changes.apply()
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir)) // the disk may be full
	}

	s.staged = staged
	return nil
}

// fillSpare makes a spare equal to a revision, unless validate fails. It returns the spare, and its directories that
// are not flushed yet. It creates a spare if no other can be updated, as when a container has left documents of root in it.
func (s *store) fillSpare(ctx context.Context, r *revision, validate func() error) (*checkout, []string, error) {
	if err := s.findSpares(); err != nil {
		return nil, nil, err
	}

	begin := func() error {
		if err := validate(); err != nil {
			return err
		}
		s.delivered = false
		s.written.addRevision(r)
		return os.WriteFile(filepath.Join(s.dir, switchingFile), nil, 0o644)
	}

	for _, spare := range s.spares {
		changed, err := s.publish(ctx, spare, r, begin)
		if err == nil && len(spare.strays()) == 0 {
			return spare, changed, nil
		}
		if validate() != nil || ctx.Err() != nil {
			return nil, nil, cmp.Or(err, ctx.Err())
		}
		if s.canServe(spare, r) {
			return spare, changed, begin()
		}
	}

	if len(s.checkouts()) >= maxCheckouts {
		spare := s.spares[0]
		spare.vacate()
		if changed, err := s.publish(ctx, spare, r, begin); err == nil && s.canServe(spare, r) {
			return spare, changed, nil
		}
	}

	spare, err := s.addSpare()
	if err != nil {
		return nil, nil, err
	}
	changed, err := s.publish(ctx, spare, r, begin)
	if err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(spare.dir))
	}
	return spare, changed, nil
}

// publish makes a published checkout equal to a revision. It changes nothing until all new files are on the disk
// and begin has succeeded. It returns the directories of the checkout that it has changed.
func (s *store) publish(ctx context.Context, c *checkout, r *revision, begin func() error) ([]string, error) {
	changes, err := c.prepare(ctx, r, filepath.Join(s.dir, stagingDir))
	if err != nil {
		return nil, err
	}
	defer changes.close()

	if err := changes.flushFiles(); err != nil {
		return nil, err
	}
	if err := begin(); err != nil {
		return nil, err
	}

	changes.removedDir = filepath.Join(s.dir, removedDir)
	changes.keptDir = filepath.Join(s.dir, keptDir)
	err = cmp.Or(changes.apply(), changes.setAsideDocuments())
	return slices.Collect(maps.Keys(changes.changed)), err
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
		s.digest = tree.Digest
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

// switchTo names a spare after its revision, and points the link to it. changed are its directories that are not flushed.
func (s *store) switchTo(next *checkout, name string, changed []string) error {
	dir := s.path(name)
	previous := s.current

	// The directory exists if it is behind the link, and was edited or damaged, or gives way to a checkout with strays.
	if previous != nil && previous.dir == dir {
		if err := durable.Flush(next.dir, changed...); err != nil {
			return err
		}
		if swapPaths(next.dir, dir) == nil {
			previous.dir, next.dir = next.dir, dir
		} else if err := s.rename(previous, previous.spareName); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	if err := s.rename(next, name); err != nil {
		return err
	}
	if err := durable.Flush(dir, append(changed, "..")...); err != nil {
		return err
	}
	if err := replaceLink(filepath.Join(revisionsDir, name), filepath.Join(s.dir, syncstate.Link)); err != nil {
		return err
	}

	s.current = next
	s.spares = slices.DeleteFunc(s.spares, func(c *checkout) bool { return c == next })
	if previous != nil {
		s.spares = append(s.spares, previous)
	}

	// The former checkout may be changed only when no power failure can bring back the link to it.
	return errors.Join(os.RemoveAll(filepath.Join(s.dir, switchingFile)), durable.Flush(s.dir, "."))
}

// rename gives a published checkout another name.
func (s *store) rename(c *checkout, name string) error {
	if c.dir == s.path(name) {
		return nil
	}

	if err := os.Rename(c.dir, s.path(name)); err != nil {
		return err
	}
	c.dir = s.path(name)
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
