package compose

import (
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema/text"
)

var unsetWarning = text.Pattern(`The \\?"(\w+)\\?" variable is not set`)

// Unset returns the variables of the compose files that compose has warned of. inEnvFile says that it has also warned of others.
// Their names are secret, because they are usually the rest of a password with a dollar sign.
//
// Compose 2.26 also warns of a branch that it does not take, as in ${ADMIN:+https://${ADMIN}}. Such a warning does not count.
func (in *Inputs) Unset(warnings string) (names []string, inEnvFile bool) {
	matches := unsetWarning().FindAllStringSubmatch(warnings, -1)
	if len(matches) == 0 {
		return nil, false
	}

	model := in.Model() // the tree has got the env files of the host since FindInputs
	files := model.usage()
	envFiles := model.envUsage()

	for _, match := range matches {
		name := match[1]
		isSkipped := slices.Contains(files.skipped, name) || slices.Contains(envFiles.skipped, name)

		switch {
		case slices.Contains(files.missing, name):
			names = append(names, name)
		case slices.Contains(envFiles.missing, name) || !isSkipped:
			inEnvFile = true
		}
	}
	return sortedSet(names), inEnvFile
}

// usage returns how the compose files use variables, which must be known.
func (m *Model) usage() (u usage) {
	for _, f := range m.Files {
		for _, document := range f.Documents {
			for parent := range descendants(document.Node) {
				for i, node := range parent.Content {
					if isKey := parent.Kind == yaml.MappingNode && i%2 == 0; !isKey {
						f.variables.expand(node.Value, &u)
					}
				}
			}
		}
	}
	return u
}

// envUsage returns the missing and skipped variables in the env files of the project, of its includes and of its services.
func (m *Model) envUsage() (u usage) {
	add := func(v *Variables) {
		u.missing = append(u.missing, v.usage.missing...)
		u.skipped = append(u.skipped, v.usage.skipped...)
	}

	for _, f := range m.Files {
		add(f.variables)
	}

	for _, service := range m.Services {
		for _, field := range envFields {
			if entries := service[field]; len(entries) > 0 {
				add(entries[0].variables.withFiles(envPaths(entries)))
			}
		}
	}
	return u
}
