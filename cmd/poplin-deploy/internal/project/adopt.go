package project

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
)

// The script of examples/files, and its unit.
const (
	scriptPath = "/usr/local/sbin/poplin-compose"
	scriptUnit = "poplin-compose.service"
)

// isForeign reports whether somebody has started a container of the project from another directory.
func (p *Project) isForeign(c docker.Container) bool {
	_, isHome := below(p.dir().Path, c.Config.Labels[docker.DirLabel])
	return !isOurs(c) && !isHome
}

// claim refuses a project that is somebody else's, or adopts it on request. One that runs from the repository needs no request.
func (p *preparation) claim(ctx context.Context) error {
	if p.olderScriptHasIt(ctx) {
		return deploy.Error{
			What:   "the script poplin-compose also runs " + p.name + ", and is too old to leave it to the deployer",
			Remedy: "run `systemctl disable --now poplin-compose`, or install the script again and restart it",
		}
	}

	for _, c := range filter(p.own(), p.isForeign) {
		dir := c.Config.Labels[docker.DirLabel]
		if _, isFromGit := below(p.host.ConfigDir, dir); isFromGit || p.state.Adopted {
			continue
		}

		if !p.request.Adopt {
			return deploy.Error{
				What:   fmt.Sprintf("the compose project %s already runs from %s", p.name, dir),
				Remedy: "to take it over with its data, run `poplin-deploy adopt " + p.spec.Name.String() + "`; or set another spec.composeName",
			}
		}
		if err := p.moveHome(dir); err != nil {
			return err
		}

		p.state.Adopted = true
		return p.save()
	}
	return nil
}

// olderScriptHasIt reports whether the script of release 0.3.0 would replace the project's containers at each commit.
func (p *preparation) olderScriptHasIt(ctx context.Context) bool {
	host, _ := os.Hostname()
	if !exists(filepath.Join(p.host.ConfigDir, "compose", host, p.name)) {
		return false
	}

	script, err := os.ReadFile(scriptPath)
	if err != nil || bytes.Contains(script, []byte(deploy.Program)) {
		return false
	}

	unit := func(question string) bool {
		return exec.CommandContext(ctx, "systemctl", "--quiet", question, scriptUnit).Run() == nil
	}
	return unit("is-enabled") || unit("is-active")
}

// moveHome renames the directory of a project, unless a person has moved its files already. Running containers keep their mounts.
// A link stays behind, so that they also find them after a restart.
func (p *preparation) moveHome(dir string) error {
	home := filepath.Join(p.dir().Path, p.base())
	if entries, _ := os.ReadDir(home); len(entries) > 0 || !exists(dir) {
		return nil
	}

	byHand := fmt.Sprintf("run `docker compose -p %s stop`, move its data and env files to %s, and adopt it again", p.name, home)
	resolved, err := filepath.EvalSymlinks(dir)
	if err != nil || p.isShared(dir) || p.isShared(resolved) {
		return deploy.Error{What: dir + " may have more than this project, so it is not moved", Remedy: byHand}
	}

	if err := p.keepPrivate(resolved); err != nil {
		return deploy.Error{What: err.Error(), Remedy: byHand}
	}

	// Unlike os.Rename, the system call replaces an empty directory.
	if err := cmp.Or(os.MkdirAll(filepath.Dir(home), 0o755), syscall.Rename(resolved, home)); err != nil {
		return deploy.Error{What: fmt.Sprintf("cannot move %s to %s: %v", dir, home, err), Remedy: byHand}
	}
	if err := os.Symlink(home, resolved); err != nil {
		return cmp.Or(os.Rename(home, resolved), err)
	}

	p.log.Info("moved the directory", "from", dir, "to", home)
	return nil
}

// keepPrivate closes a directory to other users if only a parent has kept them out, as a home directory does.
func (p *preparation) keepPrivate(dir string) error {
	for parent := filepath.Dir(dir); parent != filepath.Dir(parent); parent = filepath.Dir(parent) {
		if info, err := os.Stat(parent); err == nil && info.Mode()&0o001 != 0 {
			continue
		}

		for _, c := range p.own() {
			if slices.ContainsFunc(c.Mounts, func(m docker.Mount) bool { return isSameFile(m.Source, dir) }) {
				return fmt.Errorf("outside of %s, all users of the host could read %s", parent, dir)
			}
		}
		return os.Chmod(dir, 0o700)
	}
	return nil
}

// isShared reports whether a directory is one such as /opt or a home directory, or has another project.
// It also covers those in a clone, in which git would see the move as a change.
func (p *preparation) isShared(dir string) bool {
	if slices.Contains([]string{"/", "/home", "/usr", "/var"}, filepath.Dir(dir)) {
		return true
	}

	for parent := filepath.Dir(dir); parent != filepath.Dir(parent); parent = filepath.Dir(parent) {
		if exists(filepath.Join(parent, ".git")) {
			return true
		}
	}

	return slices.ContainsFunc(p.existing, func(c docker.Container) bool {
		_, isInside := below(dir, c.Config.Labels[docker.DirLabel])
		return isInside && c.Project() != p.name
	})
}

// checkNamesakes refuses to start a new project with empty volumes if it seems to exist under the name that compose would choose.
func (p *preparation) checkNamesakes() error {
	if p.spec.Named || len(p.own()) > 0 || len(p.state.Images) > 0 {
		return nil
	}

	for _, name := range []string{p.inputs.Name, strings.ToLower(filepath.Base(filepath.Join(p.spec.Path, p.base()))), p.spec.Name.Name} {
		if name == "" || exists(p.host.stateDirOf(name)) {
			continue
		}

		hasContainer := slices.ContainsFunc(p.existing, func(c docker.Container) bool { return c.Project() == name })
		hasVolume := slices.ContainsFunc(p.volumes, func(v docker.Resource) bool { return v.Labels[docker.ProjectLabel] == name })
		if hasContainer || hasVolume {
			return deploy.Error{
				What:   fmt.Sprintf("the host has a compose project %s, and %s would start beside it without its data", name, p.name),
				Remedy: fmt.Sprintf("set spec.composeName: to %s to take that project over, or to %s for a new one", name, p.name),
			}
		}
	}
	return nil
}

// checkAdoptedData refuses to replace containers from another directory with ones that would not find their data.
func (p *preparation) checkAdoptedData() error {
	for _, c := range filter(p.own(), p.isForeign) {
		s, isActive := p.config.Services[c.Service()]
		if !isActive && c.Runs() {
			return deploy.Error{
				What:   "the container " + nameOf(c) + " runs, but the project has no active service " + c.Service(),
				Remedy: "add the service or its profile, or stop the container",
			}
		}
		if !isActive {
			continue
		}

		if err := p.checkAdoptedFiles(c); err != nil {
			return err
		}
		for _, m := range c.Mounts {
			if err := p.checkAdoptedMount(c, m, s); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *preparation) checkAdoptedFiles(c docker.Container) error {
	if used := strings.Split(c.Config.Labels[docker.FilesLabel], ","); len(used) > len(p.inputs.Files) {
		return deploy.Error{
			What:   "the container " + nameOf(c) + " was made from more compose files: " + strings.Join(used, ", "),
			Remedy: "commit all of them, and name them in spec.files",
		}
	}

	for _, name := range filter(p.inputs.EnvFiles, filepath.IsLocal) {
		relative, _ := filepath.Rel(p.base(), name)
		places := []string{filepath.Join(c.Config.Labels[docker.DirLabel], relative), filepath.Join(p.host.ConfigDir, p.spec.Path, name)}

		if found := filter(places, exists); len(found) > 0 && !exists(filepath.Join(p.workDir(), name)) {
			return deploy.Error{What: "the project would lose " + found[0], Remedy: "move it to " + filepath.Join(p.dir().Path, name)}
		}
	}
	return nil
}

func (p *preparation) checkAdoptedMount(c docker.Container, old docker.Mount, s compose.Service) error {
	var next compose.Mount
	if i := slices.IndexFunc(s.Volumes, func(m compose.Mount) bool { return filepath.Clean(m.Target) == old.Destination }); i >= 0 {
		next = s.Volumes[i]
	}
	for _, secret := range p.secretFiles(s) {
		if next.Source == "" && filepath.Base(secret) == filepath.Base(old.Source) {
			return nil // checkPaths covers it
		}
	}

	// A running container has the data even if its path has gone, or leads elsewhere.
	data := old.Source
	if c.Runs() {
		data = fmt.Sprintf("/proc/%d/root%s", c.State.Pid, old.Destination)
	}

	lost := fmt.Sprintf("service %s would lose the data that it has in %s", c.Service(), cmp.Or(old.Name, old.Source))
	switch {
	case old.Type == "tmpfs", next.Source == "" && (!old.RW || isAnonymous(old) || len(s.VolumesFrom) > 0):
		return nil
	case old.Type == "volume" && old.Name == p.config.Volumes[next.Source].Name:
		return nil
	case next.Type != "bind":
		return deploy.Error{What: lost, Remedy: "mount it at " + old.Destination + " as before. A later commit may change that"}
	case old.Source == next.Source, isSameFile(data, next.Source), p.hasOnlyCommitted(data, next.Source):
		return nil
	case (!c.Runs() || !old.RW) && exists(next.Source): // a person has copied it
		return nil
	}
	return deploy.Error{What: lost, Remedy: fmt.Sprintf("run `docker compose -p %s stop`, and move the data to %s", p.name, next.Source)}
}

// hasOnlyCommitted reports whether the commit provides all files of an old mount at a new path. A mount without committed files
// is one for data, even while it is empty.
func (p *preparation) hasOnlyCommitted(old, next string) bool {
	name, _ := below(p.dir().Path, next)
	if len(p.committedBelow(next)) == 0 {
		return false
	}
	if !exists(old) { // the commit has removed the script's link
		old = filepath.Join(p.host.ConfigDir, p.spec.Path, name)
	}

	return filepath.WalkDir(old, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}

		_, err = os.Lstat(filepath.Join(p.workDir(), name, strings.TrimPrefix(path, old)))
		return err
	}) == nil
}

func isSameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}
