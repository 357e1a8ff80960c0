package checks

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// handover checks that new containers find the data, the env files and the variables that the project's present ones have.
type handover struct {
	version *version.Version
	own     []docker.Container
	last    *state.Plan // nil if there was no turn
	// configDir is the checkout of `poplin sync`, from which the project may have run.
	configDir string
}

// checkAdoptedData refuses to replace containers from another directory with ones that would not find their data.
func (h handover) checkAdoptedData() error {
	for _, c := range lists.Filter(h.own, h.version.IsForeign) {
		s, isActive := h.version.Config.Services[c.Service()]
		if !isActive && c.Runs() {
			return deploy.Error{
				What:   "the container " + c.PlainName() + " runs, but the project has no active service " + c.Service(),
				Remedy: "add the service or its profile, or stop the container",
			}
		}
		if !isActive {
			continue
		}

		if err := cmp.Or(h.checkAdoptedFiles(c), h.checkAdoptedVariables(c, s)); err != nil {
			return err
		}
		for _, m := range c.Mounts {
			if err := h.checkMount(c, m, s); err != nil {
				return err
			}
		}
	}
	return nil
}

func (h handover) checkAdoptedFiles(c docker.Container) error {
	if used := strings.Split(c.Config.Labels[docker.FilesLabel], ","); len(used) > len(h.version.Inputs.Files) {
		return deploy.Error{
			What:   "the container " + c.PlainName() + " was made from more compose files: " + strings.Join(used, ", "),
			Remedy: "commit all of them, and name them in spec.files",
		}
	}
	return h.checkEnvFilesOf(c.Config.Labels[docker.DirLabel])
}

// checkMovedData refuses a commit that moves a compose file away from the env files and the read-only files beside it.
// checkData covers writable mounts.
func (h handover) checkMovedData() error {
	if last := h.last; last != nil && last.Base != h.version.Base() {
		if err := h.checkEnvFilesOf(filepath.Join(h.version.Home, last.Base)); err != nil {
			return err
		}
	}

	for _, c := range lists.Filter(h.own, docker.Container.IsOurs) {
		s := h.version.Config.Services[c.Service()]

		for _, old := range lists.Filter(c.Mounts, func(m docker.Mount) bool { return m.Type == "bind" && !m.RW }) {
			next := version.MountAt(s, old.Destination).Source
			if _, isInside := files.Below(h.version.Home, next); !isInside || filepath.Base(next) != filepath.Base(old.Source) {
				continue
			}
			if err := h.checkMount(c, old, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkEnvFilesOf refuses to leave env files behind in the former directory of the compose file.
func (h handover) checkEnvFilesOf(dir string) error {
	for _, name := range lists.Filter(h.version.Inputs.EnvFiles, filepath.IsLocal) {
		relative, _ := filepath.Rel(h.version.Base(), name)
		places := []string{filepath.Join(dir, relative), filepath.Join(h.configDir, h.version.Spec().Path, name)}

		if found := lists.Filter(places, durable.Exists); len(found) > 0 && !durable.Exists(filepath.Join(h.version.WorkDir(), name)) {
			return deploy.Error{What: "the project would lose " + found[0], Remedy: "move it to " + filepath.Join(h.version.Home, name)}
		}
	}
	return nil
}

func (h handover) checkMount(c docker.Container, old docker.Mount, s compose.Service) error {
	next := version.MountAt(s, old.Destination)
	for _, secret := range h.version.SecretFiles(s) {
		if next.Source == "" && filepath.Base(secret) == filepath.Base(old.Source) {
			return nil // checkPaths covers it
		}
	}

	// A running container has the data even if its path has gone, or leads elsewhere.
	data := old.Source
	if c.Runs() && (!c.IsOurs() || !durable.Exists(data)) {
		data = fmt.Sprintf("/proc/%d/root%s", c.State.Pid, old.Destination)
	}

	lost := fmt.Sprintf("service %s would lose the data that it has in %s", c.Service(), cmp.Or(old.Name, old.Source))
	switch {
	case old.Type == "tmpfs", next.Source == "" && (!old.RW || old.IsAnonymous() || len(s.VolumesFrom) > 0):
		return nil
	case old.Type == "volume" && old.Name == h.version.Config.Volumes[next.Source].Name:
		return nil
	case next.Type != "bind":
		return deploy.Error{What: lost, Remedy: "mount it at " + old.Destination + " as before. A later commit may change that"}
	case old.Source == next.Source, files.AreSame(data, next.Source), h.hasOnlyCommitted(data, next.Source):
		return nil
	case (!c.Runs() || !old.RW) && durable.Exists(next.Source): // a person has copied it
		return nil
	}
	return deploy.Error{
		What:   lost,
		Remedy: fmt.Sprintf("run `docker compose -p %s stop`, and move the data to %s", h.version.Name, next.Source),
	}
}

// hasOnlyCommitted reports whether the commit provides all files of an old mount at a new path. A mount without committed files
// is one for data, even while it is empty.
func (h handover) hasOnlyCommitted(old, next string) bool {
	name, _ := files.Below(h.version.Home, next)
	if len(h.version.CommittedBelow(next)) == 0 {
		return false
	}
	if !durable.Exists(old) { // the commit has removed the script's link
		old = filepath.Join(h.configDir, h.version.Spec().Path, name)
	}

	return filepath.WalkDir(old, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || h.wasCommitted(path) {
			return err
		}

		_, err = os.Lstat(filepath.Join(h.version.WorkDir(), name, strings.TrimPrefix(path, old)))
		return err
	}) == nil
}

// wasCommitted reports whether the last turn has written a file of the host.
func (h handover) wasCommitted(path string) bool {
	name, _ := files.Below(h.version.Home, path)
	return h.last != nil && h.last.Target.Files[name].ID != ""
}

// checkAdoptedVariables refuses to replace a value with a default. The container has it from a shell, or from --env-file.
func (h handover) checkAdoptedVariables(c docker.Container, s compose.Service) error {
	var missing []string
	compare := func(old, next string) {
		if old != strings.ReplaceAll(next, "$$", "$") {
			missing = append(missing, h.version.Inputs.DefaultsIn(next)...)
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
			missing = append(missing, h.version.Inputs.DefaultsIn(port.HostIP+":"+port.Published)...)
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
			filepath.Join(h.version.Home, h.version.Base(), ".env"), deploy.Command(deploy.Apply, h.version.Spec().Name)),
	}
}
