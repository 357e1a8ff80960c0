package project

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// checkNamesakes refuses to start a new project with empty volumes if it seems to exist under the name that compose would choose.
func (p *preparation) checkNamesakes() error {
	if p.spec.Named || len(p.own()) > 0 || len(p.state.Images) > 0 {
		return nil
	}

	for _, name := range []string{p.inputs.Name, strings.ToLower(filepath.Base(filepath.Join(p.spec.Path, p.base()))), p.spec.Name.Name} {
		if name == "" || durable.Exists(p.host.stateDirOf(name)) {
			continue
		}

		hasContainer := slices.ContainsFunc(p.existing, func(c docker.Container) bool { return c.Project() == name })
		hasVolume := slices.ContainsFunc(p.volumes, func(v docker.Resource) bool { return v.Labels[docker.ProjectLabel] == name })
		if hasContainer || hasVolume {
			return deploy.Error{
				What:   fmt.Sprintf("the host has a compose project %s, and %s would start beside it without its data", name, p.name),
				Remedy: fmt.Sprintf("set spec.composeName to %s to take that project over, or to %s for a new one", name, p.name),
			}
		}
	}
	return nil
}

// checkAdoptedData refuses to replace containers from another directory with ones that would not find their data.
func (p *preparation) checkAdoptedData() error {
	for _, c := range lists.Filter(p.own(), p.isForeign) {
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

		if err := cmp.Or(p.checkAdoptedFiles(c), p.checkAdoptedVariables(c, s)); err != nil {
			return err
		}
		for _, m := range c.Mounts {
			if err := p.checkMount(c, m, s); err != nil {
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
	return p.checkEnvFilesOf(c.Config.Labels[docker.DirLabel])
}

// checkMovedData refuses a commit that moves a compose file away from the env files and the read-only files beside it.
// checkData covers writable mounts.
func (p *preparation) checkMovedData() error {
	if last := p.state.Plan; last != nil && last.Base != p.base() {
		if err := p.checkEnvFilesOf(filepath.Join(p.dir().Path, last.Base)); err != nil {
			return err
		}
	}

	for _, c := range lists.Filter(p.own(), isOurs) {
		s := p.config.Services[c.Service()]

		for _, old := range lists.Filter(c.Mounts, func(m docker.Mount) bool { return m.Type == "bind" && !m.RW }) {
			next := mountAt(s, old.Destination).Source
			if _, isInside := below(p.dir().Path, next); !isInside || filepath.Base(next) != filepath.Base(old.Source) {
				continue
			}
			if err := p.checkMount(c, old, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkEnvFilesOf refuses to leave env files behind in the former directory of the compose file.
func (p *preparation) checkEnvFilesOf(dir string) error {
	for _, name := range lists.Filter(p.inputs.EnvFiles, filepath.IsLocal) {
		relative, _ := filepath.Rel(p.base(), name)
		places := []string{filepath.Join(dir, relative), filepath.Join(p.host.ConfigDir, p.spec.Path, name)}

		if found := lists.Filter(places, durable.Exists); len(found) > 0 && !durable.Exists(filepath.Join(p.workDir(), name)) {
			return deploy.Error{What: "the project would lose " + found[0], Remedy: "move it to " + filepath.Join(p.dir().Path, name)}
		}
	}
	return nil
}

func mountAt(s compose.Service, target string) compose.Mount {
	for _, m := range s.Volumes {
		if filepath.Clean(m.Target) == target {
			return m
		}
	}
	return compose.Mount{}
}

func (p *preparation) checkMount(c docker.Container, old docker.Mount, s compose.Service) error {
	next := mountAt(s, old.Destination)
	for _, secret := range p.secretFiles(s) {
		if next.Source == "" && filepath.Base(secret) == filepath.Base(old.Source) {
			return nil // checkPaths covers it
		}
	}

	// A running container has the data even if its path has gone, or leads elsewhere.
	data := old.Source
	if c.Runs() && (!isOurs(c) || !durable.Exists(data)) {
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
	case (!c.Runs() || !old.RW) && durable.Exists(next.Source): // a person has copied it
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
	if !durable.Exists(old) { // the commit has removed the script's link
		old = filepath.Join(p.host.ConfigDir, p.spec.Path, name)
	}

	return filepath.WalkDir(old, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || p.wasCommitted(path) {
			return err
		}

		_, err = os.Lstat(filepath.Join(p.workDir(), name, strings.TrimPrefix(path, old)))
		return err
	}) == nil
}

// wasCommitted reports whether the last turn has written a file of the host.
func (p *preparation) wasCommitted(path string) bool {
	name, _ := below(p.dir().Path, path)
	return p.state.Plan != nil && p.state.Plan.Target.Files[name].ID != ""
}

func isSameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// checkDeletedFiles refuses a commit that deletes the file of a secret or a config. Its service could not start after the update.
// Of the files that the host has changed, only those and env files stay without a request. That is how passwords leave git.
func (p *preparation) checkDeletedFiles() error {
	isSecret := map[string]bool{}
	for service, s := range p.services() {
		for _, path := range p.secretFiles(s) {
			name, _ := below(p.dir().Path, path)
			isSecret[name] = true

			if slices.Contains(p.preview.Deleted, name) {
				return deploy.Error{
					What:   fmt.Sprintf("service %s needs %s, which the commit deletes", service, path),
					Remedy: "commit the file again, or give it a new content on the host",
				}
			}
		}
	}

	for _, name := range p.preview.Released {
		if _, isRead := p.hostFiles[name]; !isRead && !isSecret[name] && !p.request.Keep {
			what := filepath.Join(p.dir().Path, name) + " was changed on this host, and deleted in git"
			if p.undoesFailure() {
				p.warn(what+"; it stays", "delete it unless you need it, and "+p.applyAgain())
				continue
			}

			return deploy.Error{
				What:   what,
				Remedy: "delete it; or to keep such files, " + p.applyWith("--keep"),
			}
		}
	}
	return nil
}
