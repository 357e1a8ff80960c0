package project

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// claim refuses a project that is somebody else's, or adopts it on request. One that runs from the repository needs no request.
func (p *Project) claim(f *version.Files, seen docker.Snapshot, mayAdopt bool) error {
	for _, c := range lists.Filter(seen.Of(p.name), p.paths().IsForeign) {
		dir := c.Config.Labels[docker.DirLabel]
		if _, isFromGit := files.Below(p.host.ConfigDir, dir); isFromGit || p.state.Adopted {
			continue
		}

		if !mayAdopt {
			return deploy.Error{
				What: fmt.Sprintf("the compose project %s already runs from %s", p.name, dir),
				Remedy: "to take it over with its data, run " + deploy.Command(deploy.Adopt, f.Spec().Name) +
					"; or set another spec.composeName",
			}
		}

		a := adoption{project: p.name, home: filepath.Join(f.Home, f.Base()), docker: seen, log: p.log}
		if err := a.moveHome(dir); err != nil {
			return err
		}

		p.state.Adopted = true
		return p.save()
	}
	return nil
}

// adoption moves the directory of a project that somebody has started elsewhere.
type adoption struct {
	project string
	home    string // where its compose file belongs
	docker  docker.Snapshot
	log     *slog.Logger
}

// moveHome renames the directory of a project, unless a person has moved its files already. Running containers keep their mounts.
// A link stays behind, so that they also find them after a restart.
func (a adoption) moveHome(dir string) error {
	if entries, _ := os.ReadDir(a.home); len(entries) > 0 || !durable.Exists(dir) {
		return nil
	}

	byHand := fmt.Sprintf("run `docker compose -p %s stop`, move its data and env files to %s, and adopt it again", a.project, a.home)
	resolved, err := filepath.EvalSymlinks(dir)
	if err != nil || a.isShared(dir) || a.isShared(resolved) {
		return deploy.Error{What: dir + " may have more than this project, so it is not moved", Remedy: byHand}
	}

	if err := a.keepPrivate(resolved); err != nil {
		return deploy.Error{What: err.Error(), Remedy: byHand}
	}

	// Unlike os.Rename, the system call replaces an empty directory.
	if err := cmp.Or(os.MkdirAll(filepath.Dir(a.home), 0o755), syscall.Rename(resolved, a.home)); err != nil {
		return deploy.Error{What: fmt.Sprintf("cannot move %s to %s: %v", dir, a.home, err), Remedy: byHand}
	}
	if err := os.Symlink(a.home, resolved); err != nil {
		return cmp.Or(os.Rename(a.home, resolved), err)
	}

	a.log.Info("moved the directory", "from", dir, "to", a.home)
	return nil
}

// keepPrivate closes a directory to other users if only a parent has kept them out, as a home directory does.
func (a adoption) keepPrivate(dir string) error {
	for parent := filepath.Dir(dir); parent != filepath.Dir(parent); parent = filepath.Dir(parent) {
		if info, err := os.Stat(parent); err == nil && info.Mode()&0o001 != 0 {
			continue
		}

		for _, c := range a.docker.Of(a.project) {
			if slices.ContainsFunc(c.Mounts, func(m docker.Mount) bool { return files.AreSame(m.Source, dir) }) {
				return fmt.Errorf("outside of %s, all users of the host could read %s", parent, dir)
			}
		}
		return os.Chmod(dir, 0o700)
	}
	return nil
}

// isShared reports whether a directory is one such as /opt or a home directory, or has another project.
// It also covers those in a clone, in which git would see the move as a change.
func (a adoption) isShared(dir string) bool {
	if slices.Contains([]string{"/", "/home", "/usr", "/var"}, filepath.Dir(dir)) {
		return true
	}

	for parent := filepath.Dir(dir); parent != filepath.Dir(parent); parent = filepath.Dir(parent) {
		if durable.Exists(filepath.Join(parent, ".git")) {
			return true
		}
	}

	return slices.ContainsFunc(a.docker.Containers, func(c docker.Container) bool {
		_, isInside := files.Below(dir, c.Config.Labels[docker.DirLabel])
		return isInside && c.Project() != a.project
	})
}
