package project

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// isForeign reports whether somebody has started a container of the project from another directory.
func (p *Project) isForeign(c docker.Container) bool {
	_, isHome := below(p.dir().Path, c.Config.Labels[docker.DirLabel])
	return !isOurs(c) && !isHome
}

// claim refuses a project that is somebody else's, or adopts it on request. One that runs from the repository needs no request.
func (p *preparation) claim() error {
	for _, c := range lists.Filter(p.own(), p.isForeign) {
		dir := c.Config.Labels[docker.DirLabel]
		if _, isFromGit := below(p.host.ConfigDir, dir); isFromGit || p.state.Adopted {
			continue
		}

		if !p.request.Adopt {
			return deploy.Error{
				What: fmt.Sprintf("the compose project %s already runs from %s", p.name, dir),
				Remedy: "to take it over with its data, run " + deploy.Command(deploy.Adopt, p.spec.Name) +
					"; or set another spec.composeName",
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

// moveHome renames the directory of a project, unless a person has moved its files already. Running containers keep their mounts.
// A link stays behind, so that they also find them after a restart.
func (p *preparation) moveHome(dir string) error {
	home := filepath.Join(p.dir().Path, p.base())
	if entries, _ := os.ReadDir(home); len(entries) > 0 || !durable.Exists(dir) {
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
		if durable.Exists(filepath.Join(parent, ".git")) {
			return true
		}
	}

	return slices.ContainsFunc(p.existing, func(c docker.Container) bool {
		_, isInside := below(dir, c.Config.Labels[docker.DirLabel])
		return isInside && c.Project() != p.name
	})
}

// checkAdoptedVariables refuses to replace a value with a default. The container has it from a shell, or from --env-file.
func (p *preparation) checkAdoptedVariables(c docker.Container, s compose.Service) error {
	var missing []string
	compare := func(old, next string) {
		if old != strings.ReplaceAll(next, "$$", "$") {
			missing = append(missing, p.inputs.DefaultsIn(next)...)
		}
	}

	if s.Image != "" {
		compare(c.Config.Image, s.Image)
	}
	if len(s.Command) > 0 {
		compare(strings.Join(c.Config.Cmd, " "), strings.Join(s.Command, " "))
	}

	for _, entry := range c.Config.Env {
		name, old, _ := strings.Cut(entry, "=")
		if next, isListed := s.Environment[name]; next != nil {
			compare(old, *next)
		} else if isListed && old != "" {
			missing = append(missing, name)
		}
	}

	published := slices.Concat(slices.Collect(maps.Values(c.HostConfig.PortBindings))...)
	for _, port := range s.Ports {
		if !slices.Contains(published, docker.Binding{HostIP: port.HostIP, HostPort: port.Published}) {
			missing = append(missing, p.inputs.DefaultsIn(port.HostIP+":"+port.Published)...)
		}
	}

	if len(missing) == 0 {
		return nil
	}

	slices.Sort(missing)
	return deploy.Error{
		What: fmt.Sprintf("service %s runs with values that .env lacks, and would get the defaults of %s",
			c.Service(), strings.Join(slices.Compact(missing), ", ")),
		Remedy: fmt.Sprintf("add the variables with which it was started to %s, and run %s",
			filepath.Join(p.dir().Path, p.base(), ".env"), deploy.Command(deploy.Apply, p.spec.Name)),
	}
}
