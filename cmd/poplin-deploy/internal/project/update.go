package project

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// hasExposed reports whether an old container runs with the files of the turn.
func (t *turn) hasExposed(containers []docker.Container) bool {
	return slices.ContainsFunc(containers, func(c docker.Container) bool { return c.Runs() && slices.Contains(t.plan.Exposed, c.ID) })
}

// isOutgoing reports whether a stale container only waits for its successor to start first. Both may have the same digest.
func (t *turn) isOutgoing(c docker.Container) bool {
	startsFirst := func(s state.Service) bool { return s.StartFirst && s.Matches(c) }
	return slices.Contains(t.plan.Stale, c.ID) && slices.ContainsFunc(t.plan.Services, startsFirst)
}

// updateFiles writes the files of the commit. A server such as PHP runs them at once, before their migration, so it is drained first.
func (t *turn) updateFiles(ctx context.Context) error {
	containers, err := t.containers(ctx)
	if err == nil && t.hasExposed(containers) {
		err = t.drain(ctx, t.pods(containers))
	}
	if err != nil {
		return err
	}

	target := t.plan.Target
	if target.Project.Decrypt {
		return t.updatePrivately(t.dirFor(target))
	}

	// The directory stays closed for good, because the files that it protects now belong to the host.
	if err := t.forgetOpenMode(); err != nil {
		return err
	}
	return t.dirFor(target).Update(t.paths().SourceDir(target), target.Files)
}

// dirFor returns the directory of the project for an update to a target.
func (p *Project) dirFor(t *state.Target) files.Dir {
	dir := p.dir()
	dir.HostFiles = t.Secrets.HostFiles
	if t.Project.Decrypt {
		dir.Decrypted = p.path(state.DecryptedDir)
	}
	return dir
}

// A decrypted file has mode 0600. But a container that mounts one may not run as root. So such a file is readable for all, and
// the project's directory is closed instead, which a mount bypasses. That is impossible if a service mounts the directory itself.

// updatePrivately is the update of a project that decrypts files. At no step can a user of the host read one.
func (t *turn) updatePrivately(dir files.Dir) error {
	target := t.plan.Target
	if err := dir.Conceal(target.Files, t.plan.Shared); err != nil {
		return err
	}

	setAccess := t.reopenDir
	if len(t.plan.Shared) > 0 {
		setAccess = t.closeDir
	}
	if err := setAccess(dir.Path); err != nil {
		return err
	}

	if err := dir.Update(t.paths().SourceDir(target), target.Files); err != nil {
		return err
	}
	return cmp.Or(dir.Share(t.plan.Shared), t.recordDecrypted())
}

func (t *turn) recordDecrypted() error {
	former := maps.Clone(t.history.Decrypted)
	for encrypted := range t.plan.Target.Encrypted {
		name := sops.PlainName(encrypted)
		t.history.Decrypted[name] = t.plan.Target.Files[name]
	}

	if maps.Equal(former, t.history.Decrypted) {
		return nil
	}
	return t.saveHistory()
}

func (t *turn) closeDir(dir string) error {
	info, err := os.Stat(dir)
	if err != nil || info.Mode()&0o077 == 0 {
		return err
	}

	t.history.OpenMode = info.Mode()
	if err := t.saveHistory(); err != nil {
		return err
	}
	return os.Chmod(dir, info.Mode()&^0o077)
}

func (t *turn) reopenDir(dir string) error {
	if t.history.OpenMode == 0 {
		return nil
	}
	if err := os.Chmod(dir, t.history.OpenMode); err != nil {
		return err
	}
	return t.forgetOpenMode()
}

func (t *turn) forgetOpenMode() error {
	if t.history.OpenMode == 0 {
		return nil
	}

	t.history.OpenMode = 0
	return t.saveHistory()
}
