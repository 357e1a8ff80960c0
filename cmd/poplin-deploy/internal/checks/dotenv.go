package checks

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/schema/text"
)

// variableUse matches $NAME and the start of ${NAME}. It also matches $$, so that the word after that is no name.
var variableUse = text.Pattern(`\$(?:\$|\{?([A-Za-z_]\w*))`)

// DotEnv refuses a change of the variables that a container may have made, because they can choose images and mounts.
// own are the project's containers. The caller skips this check if a person has asked for the change.
func DotEnv(f *version.Files, history *state.History, own []docker.Container) error {
	for _, file := range slices.Concat(f.ComposeFiles[:1], f.Inputs.Files) {
		name := filepath.Join(filepath.Dir(file), ".env")
		source := f.FollowLink(name)
		path := source
		if !filepath.IsAbs(source) {
			path = filepath.Join(f.Home, source)
		}

		_, isOnHost := f.HostFiles[source]
		isFromGit := !isOnHost && (f.IsCommitted(source) || slices.Contains(f.Preview.Deleted, source))
		if isFromGit || !filepath.IsLocal(name) || !inventory.CanWrite(own, path) {
			continue
		}

		if changed := changedIn(f, name, history); changed != "" {
			return deploy.Error{
				What: fmt.Sprintf("%s has changed in %s, which a container can write", changed, path),
				Remedy: "check that file, and run " + deploy.Command(deploy.Apply, f.Spec().Name) +
					". To avoid this, mount only subdirectories, or mount it read-only",
			}
		}
	}
	return nil
}

// changedIn describes the first variable of the compose files that a .env has changed since the last preparation, or returns "".
// Other variables may change, as when an application generates its key.
func changedIn(f *version.Files, name string, history *state.History) string {
	used := usedVariables(f)

	// Of the .env of an included project, only a digest is saved.
	if name != filepath.Join(f.Base(), ".env") {
		name = f.FollowLink(name)
		if last, isKnown := history.HostFiles[name]; isKnown && len(used) > 0 && last != state.Digest(string(f.HostFiles[name])) {
			return "a variable"
		}
		return ""
	}

	last, err := os.ReadFile(f.Entry(state.DotEnvFile))
	if err != nil {
		return "" // there was no preparation
	}

	before, now := compose.NewVariables(nil, last), compose.NewVariables(nil, f.DotEnv())
	for _, variable := range append(used, "COMPOSE_PROFILES", "COMPOSE_ENV_FILES", "COMPOSE_DISABLE_ENV_FILE") {
		if probe := "${" + variable + "+=}${" + variable + "}"; before.Expand(probe) != now.Expand(probe) {
			return variable
		}
	}
	return ""
}

// usedVariables returns the names that the compose files may interpolate.
func usedVariables(f *version.Files) (names []string) {
	for _, file := range f.Inputs.Files {
		if !filepath.IsAbs(file) {
			file = filepath.Join(f.WorkDir(), file)
		}

		content, _ := os.ReadFile(file) // compose reports the error
		for _, match := range variableUse().FindAllStringSubmatch(string(content), -1) {
			if match[1] != "" {
				names = append(names, match[1])
			}
		}
	}
	return names
}
