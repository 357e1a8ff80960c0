package compose

import (
	"cmp"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema/lists"
)

// Inputs are the files that compose may read for a project. Their paths are absolute, or relative to the project's tree.
type Inputs struct {
	// Files are the compose files, with those that they include or extend.
	Files []string
	// EnvFiles need not exist.
	EnvFiles []string
	// Mounts are the relative sources of bind mounts, and the files of configs and secrets. Secrets has the latter by their names.
	Mounts  []string
	Secrets map[string]string
	// Name is the name that the compose files give the project, or "".
	Name string

	given     []string // the files that compose is given
	variables *Variables
	defaults  []substitution // that the compose files use
}

// envFields are the fields of a service that name env files.
var envFields = []string{"env_file", "label_file"}

// FindInputs follows the references of compose files. dotEnv is the content of the project's .env, since paths can have variables.
// It skips what it cannot read, which compose then reports.
func FindInputs(tree fs.FS, files []string, dotEnv []byte) *Inputs {
	return findInputs(files, NewVariables(tree, dotEnv))
}

// FindCommittedInputs is like FindInputs, with CommittedVariables.
func FindCommittedInputs(readFile func(name string) ([]byte, error), files []string, dotEnv []byte) *Inputs {
	return findInputs(files, CommittedVariables(readFile, dotEnv))
}

func findInputs(files []string, variables *Variables) *Inputs {
	in := &Inputs{given: files, variables: variables, Secrets: map[string]string{}}
	in.Name = in.Expand("$COMPOSE_PROJECT_NAME")

	model := in.Model()
	in.defaults = model.usage().defaults

	for _, f := range model.Files {
		in.Files = append(in.Files, f.File)
		in.EnvFiles = append(in.EnvFiles, path.Join(f.Dir, ".env"), path.Join(path.Dir(f.File), ".env"))

		for _, document := range f.Documents {
			in.Name = cmp.Or(in.Name, document.Field("name").Text())
			in.addEnvFiles(document)
			in.addSecretFiles(document)
		}
	}

	for _, service := range model.Services {
		for _, volume := range service["volumes"] {
			source := volume.ShortOrField("source")
			if name, _, _ := strings.Cut(source.Text(), ":"); strings.HasPrefix(name, ".") {
				in.Mounts = append(in.Mounts, path.Join(source.Dir, name))
			}
		}
	}

	in.Files = sortedSet(in.Files)
	in.EnvFiles = sortedSet(in.EnvFiles)
	return in
}

// Model reads the compose files.
func (in *Inputs) Model() *Model { return Read(in.variables.readEnvFile, in.given, in.variables) }

// addEnvFiles errs on the side of too many files: it looks below all keys, also unknown ones, and beside the compose file as well.
func (in *Inputs) addEnvFiles(document Value) {
	beside := document.Origin
	beside.Dir = path.Dir(document.File)

	for node := range descendants(document.Node) {
		for _, field := range envFields {
			if list := child(node, field); list != nil {
				entries := append(document.value(list).Elements(), beside.value(list).Elements()...)
				in.EnvFiles = append(in.EnvFiles, envPaths(entries)...)
			}
		}
	}
}

func (in *Inputs) addSecretFiles(document Value) {
	for _, section := range []string{"configs", "secrets"} {
		for name, entry := range document.Field(section).Fields() {
			file := entry.Field("file")
			if file.Text() == "" {
				continue
			}

			in.Mounts = append(in.Mounts, file.path())
			if section == "secrets" {
				in.Secrets[name] = file.path()
			}
		}
	}
}

// Defaults returns the variables that get their defaults, because the project's .env lacks them.
func (in *Inputs) Defaults() []string {
	return sortedSet(lists.Map(in.defaults, func(s substitution) string { return s.name }))
}

// Expand interpolates a text with the project's .env.
func (in *Inputs) Expand(text string) string { return in.variables.Expand(text) }

// Value returns a variable of the project's .env. isWhole is false if that is not set, or was cut for its length.
func (in *Inputs) Value(name string) (value string, isWhole bool) {
	value, isSet := in.variables.values[name]
	return value, isSet && len(value) < maxValue
}

// DefaultsIn returns the variables that the project's .env lacks, and whose defaults may have made a value.
func (in *Inputs) DefaultsIn(value string) (names []string) {
	for _, s := range in.defaults {
		if strings.Contains(value, s.branch) && (s.branch != "" || value == "") {
			names = append(names, s.name)
		}
	}
	return sortedSet(names)
}

func sortedSet(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// ChosenFiles returns the compose files that COMPOSE_FILE names in the project's .env.
func (in *Inputs) ChosenFiles() (files []string) {
	for name := range strings.SplitSeq(in.Expand("$COMPOSE_FILE"), in.Expand("${COMPOSE_PATH_SEPARATOR:-:}")) {
		if name != "" {
			files = append(files, path.Clean(name))
		}
	}
	return files
}
