package checks

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// These checks run before compose has read the project. Compose would fail for some of their causes, with a message that helps less.

// Early checks the files that compose is about to read. hasState reports whether the deployer has a project with a name.
func Early(f *version.Files, last *state.State, seen docker.Snapshot, hasState func(name string) bool) (state.Warnings, error) {
	var warnings state.Warnings
	err := firstRefusal(
		func() error { return checkDelivery(f, last.Plan, &warnings) },
		func() error { return checkChosenFiles(f) },
		func() error { return checkNamesakes(f, len(last.Images) > 0, seen, hasState) },
	)
	return warnings, err
}

// HostFiles refuses a project until the host has the files that were kept out of git. A failed copy leaves an empty file, and
// Docker makes an empty directory for a missing one. node is the host's name for the remedy, or "".
func HostFiles(f *version.Files, node string) error {
	missing := lists.Filter(f.Target.Secrets.HostFiles, func(name string) bool {
		file := filepath.Join(f.Home, name)
		info, err := os.Stat(file)
		if err == nil && info.IsDir() {
			entries, _ := os.ReadDir(file)
			return len(entries) == 0 && !f.IsCommitted(name)
		}
		return (err != nil || info.Size() == 0) && !f.IsCommitted(name) && filepath.IsLocal(name)
	})
	if len(missing) == 0 {
		return nil
	}

	file := filepath.Join(f.Home, missing[0])
	write := text.Command("install -D -T -m 600 /dev/stdin %s", file)
	if info, err := os.Lstat(file); err == nil && info.IsDir() {
		write = text.Command("rmdir %s && ", file) + write
	}
	command := text.Command("ssh %s %s <%s", "root@"+cmp.Or(node, "HOST"), write, missing[0])

	return deploy.Error{
		What: fmt.Sprintf("%s lacks %s, which %s lists", f.Home, text.JoinFirst(missing, 5, ", "), schema.HostFilesAnnotation),
		Remedy: fmt.Sprintf("copy each from the directory that has it, as with `%s`, and run %s",
			command, deploy.Command(deploy.Apply, f.Spec().Name)),
	}
}

// checkDelivery checks the committed files. For the version that the host has already deployed it only warns, because the host
// must be able to start the containers of that version again.
func checkDelivery(f *version.Files, last *state.Plan, warnings *state.Warnings) error {
	faults := sops.Delivery{
		Path: f.Spec().Path, Decrypt: f.Spec().Decrypt, Secrets: f.Target.Secrets,
		Files: slices.Sorted(maps.Keys(f.Target.AsCommitted().Files)),
		Read: func(name string) []byte {
			content, _ := sops.ReadFile(f.SourceDir(f.Target), name) // a link may lead to no committed file
			return content
		},
		Inputs: f.Inputs, DotEnv: filepath.Join(f.Base(), ".env"), Defaults: f.Inputs.Defaults(),
	}.Faults()

	switch {
	case len(faults) == 0:
	case last != nil && last.Target.Digest() == f.Target.Digest():
		warnings.Add(faults[0].What, faults[0].Remedy)
	default:
		return faults[0]
	}
	return nil
}

// checkChosenFiles refuses to run other compose files than compose itself would, unless the Project says so.
func checkChosenFiles(f *version.Files) error {
	if chosen := f.Inputs.ChosenFiles(); len(chosen) > 0 && len(f.Spec().Files) == 0 && !slices.Equal(chosen, f.ComposeFiles) {
		return deploy.Error{What: ".env sets COMPOSE_FILE, which the deployer does not follow", Remedy: "name those files in spec.files"}
	}
	return nil
}

// checkNamesakes refuses to start a new project with empty volumes if it seems to exist under the name that compose would choose.
func checkNamesakes(f *version.Files, hasSucceeded bool, seen docker.Snapshot, hasState func(name string) bool) error {
	if f.Spec().Named || len(seen.Of(f.Name)) > 0 || hasSucceeded {
		return nil
	}

	dirName := strings.ToLower(filepath.Base(filepath.Join(f.Spec().Path, f.Base())))
	for _, name := range []string{f.Inputs.Name, dirName, f.Spec().Name.Name} {
		if name == "" || hasState(name) {
			continue
		}

		hasContainer := slices.ContainsFunc(seen.Containers, func(c docker.Container) bool { return c.Project() == name })
		hasVolume := slices.ContainsFunc(seen.Volumes, func(v docker.Resource) bool { return v.Labels[docker.ProjectLabel] == name })
		if hasContainer || hasVolume {
			return deploy.Error{
				What:   fmt.Sprintf("the host has a compose project %s, and %s would start beside it without its data", name, f.Name),
				Remedy: fmt.Sprintf("set spec.composeName to %s to take that project over, or to %s for a new one", name, f.Name),
			}
		}
	}
	return nil
}
