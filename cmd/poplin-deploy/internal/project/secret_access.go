package project

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/schema/text"
)

// A decrypted file has mode 0600. But a container that mounts one may not run as root. So such a file is readable for all, and
// the project's directory is closed instead, which a mount bypasses. That is impossible if a service mounts the directory itself.

// sharedFiles returns Plan.Shared.
func (p *preparation) sharedFiles() []string {
	if p.mountsDir() {
		return nil
	}

	shared := map[string]bool{}
	for _, s := range p.services() {
		for _, mounted := range p.mountedPaths(s) {
			for name, entry := range p.committedBelow(mounted) {
				if entry.IsPrivate() {
					shared[name] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(shared))
}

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

	if err := dir.Update(t.sourceDir(target), target.Files); err != nil {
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

// unreadableSecret describes the decrypted files that a container sees, and that its user cannot read.
func (p *Project) unreadableSecret(c docker.Container) deploy.Error {
	if runsAsRoot(c) {
		return deploy.Error{}
	}

	var names []string
	for _, name := range slices.Sorted(maps.Keys(p.state.Plan.Target.Encrypted)) {
		file := filepath.Join(p.dir().Path, sops.PlainName(name))
		isSeen := slices.ContainsFunc(p.ownMounts(c), func(m docker.Mount) bool {
			_, isBelow := below(m.Source, file)
			return isBelow
		})

		if info, err := os.Lstat(file); err == nil && isSeen && isOnlyForRoot(info) {
			names = append(names, sops.PlainName(name))
		}
	}
	if len(names) == 0 {
		return deploy.Error{}
	}

	return deploy.Error{
		What:   fmt.Sprintf("service %s runs as user %s, who cannot read %s", c.Service(), c.Config.User, text.JoinFirst(names, 5, ", ")),
		Remedy: "let no service mount all of " + p.dir().Path + "; or give that user the files with chown on the host",
	}
}

func isOnlyForRoot(info fs.FileInfo) bool {
	return info.Mode()&0o044 == 0 && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}
