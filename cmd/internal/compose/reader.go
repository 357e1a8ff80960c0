package compose

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// maxVisits ends files that include each other with ever new directories.
const maxVisits = 10000

// Model is a project as its compose files describe it. Unlike a Config, it needs neither compose nor the files of a host.
type Model struct {
	// Files are those that were read. A file appears once for each way in which it is used.
	Files    []ModelFile
	Services map[string]Definition
	// References are the paths in include and extends, also those that were not followed.
	References []Value
	Failures   []Failure
	// IsPartial says that something was not read, so that there may be more services.
	IsPartial bool
}

// ModelFile is a compose file of a Model.
type ModelFile struct {
	Origin
	Documents []Value
	// IsBase says that only the services that others extend are part of the project.
	IsBase bool
}

// Definition has the elements of each field of a service, in the order of the files. It lacks those before a !reset or !override.
type Definition map[string][]Value

// Failure says why a compose file was not followed.
type Failure struct {
	File string
	// From names the file. It has no node for a file that Read was given.
	From Value
	// Err is a cycle, a *SyntaxError, or the error of reading the file.
	Err error
}

// The cycles, which compose refuses.
var (
	ErrIncludeCycle = errors.New("it includes itself")
	ErrExtendsCycle = errors.New("a service extends itself")
)

// SyntaxError describes invalid YAML.
type SyntaxError struct {
	Line, Column int
	Message      string
}

func (e *SyntaxError) Error() string { return e.Message }

// Read merges compose files with those that they include or extend. It judges no key and no type, because compose does.
// If variables is nil, it interpolates nothing, and follows no path with a variable.
func Read(readFile func(name string) ([]byte, error), files []string, variables *Variables) *Model {
	r := &reader{
		Model:    Model{Services: map[string]Definition{}},
		readFile: readFile,
		parsed:   map[string][]*yaml.Node{},
		seen:     map[visit]bool{},
	}

	for _, file := range files {
		r.load(Value{}, Origin{File: file, Dir: path.Dir(files[0]), variables: variables})
	}
	return &r.Model
}

type reader struct {
	Model

	readFile func(name string) ([]byte, error)
	parsed   map[string][]*yaml.Node // the documents, by file
	seen     map[visit]bool
	stack    []visit // the visits that have not ended
}

// visit is the reading of a whole file, or of the service base that the service heir extends.
type visit struct{ file, dir, base, heir string }

// enter begins a visit, unless it would repeat one. The caller then calls leave.
func (r *reader) enter(from Value, v visit, errCycle error) bool {
	switch {
	case slices.ContainsFunc(r.stack, func(open visit) bool { return open.file == v.file && open.base == v.base && open.heir == v.heir }):
		r.Failures = append(r.Failures, Failure{File: v.file, From: from, Err: errCycle})
		return false
	case r.seen[v]:
		return false
	case len(r.seen) >= maxVisits:
		r.IsPartial = true
		return false
	}

	r.seen[v] = true
	r.stack = append(r.stack, v)
	return true
}

func (r *reader) leave() { r.stack = r.stack[:len(r.stack)-1] }

// load merges a compose file into the services.
func (r *reader) load(from Value, o Origin) {
	if !r.enter(from, visit{file: o.File, dir: o.Dir}, ErrIncludeCycle) {
		return
	}
	defer r.leave()

	for _, document := range r.open(from, ModelFile{Origin: o}) {
		for _, entry := range document.Field("include").Elements() {
			r.include(entry)
		}

		services := document.Field("services").Fields()
		for _, name := range slices.Sorted(maps.Keys(services)) {
			tag := services[name].Node.Tag
			if tag == "!reset" {
				delete(r.Services, name)
				continue
			}

			if r.Services[name] == nil || tag == "!override" {
				r.Services[name] = Definition{}
			}
			r.merge(name, services[name])
		}
	}
}

// include loads an entry of include, which is a project with its own directory and env files.
func (r *reader) include(entry Value) {
	files := entry.ShortOrField("path").Elements()
	envFiles := entry.Field("env_file").Elements()
	directory := entry.Field("project_directory")
	r.References = append(r.References, slices.Concat(files, envFiles, directory.Elements())...)

	if len(files) == 0 {
		return
	}

	dir := path.Dir(files[0].path())
	if directory.Text() == "" {
		directory = files[0]
	} else {
		dir = directory.path()
	}

	names := envPaths(envFiles)
	if len(names) == 0 {
		names = []string{path.Join(dir, ".env")}
	}
	variables := entry.variables.withFiles(names)

	for _, file := range files {
		// A directory of the host is of use only to those who know the host's variables.
		if file.isInTree() && (directory.isInTree() || variables != nil) {
			r.load(file, Origin{File: file.path(), Dir: dir, variables: variables})
		} else {
			r.IsPartial = true
		}
	}
}

// merge applies the fields of a service in one file, after those that it extends.
func (r *reader) merge(name string, service Value) {
	fields := service.Fields()
	if extends, ok := fields["extends"]; ok && extends.Node.Tag != "!reset" {
		r.extend(name, extends)
	}

	definition := r.Services[name]
	for field, value := range fields {
		switch value.Node.Tag {
		case "!reset":
			delete(definition, field)
		case "!override":
			definition[field] = value.Elements()
		default:
			definition[field] = append(definition[field], value.Elements()...)
		}
	}
}

// extend merges the service that a value of extends names into the service heir.
func (r *reader) extend(heir string, extends Value) {
	o := extends.Origin
	if file := extends.Field("file"); file.Text() != "" {
		r.References = append(r.References, file)
		if !file.isInTree() {
			return
		}

		o.File = file.path()
		o.Dir = path.Dir(o.File)
	}

	base := extends.ShortOrField("service").Text()
	if !r.enter(extends, visit{file: o.File, dir: o.Dir, base: base, heir: heir}, ErrExtendsCycle) {
		return
	}
	defer r.leave()

	for _, document := range r.open(extends, ModelFile{Origin: o, IsBase: true}) {
		r.merge(heir, document.Field("services").Field(base))
	}
}

// open adds a file to the model, and returns its documents. It parses each file once, and so reports its failure once.
func (r *reader) open(from Value, f ModelFile) []Value {
	if _, ok := r.parsed[f.File]; !ok {
		var roots []*yaml.Node
		content, err := r.readFile(f.File)
		if err == nil {
			roots, err = parseDocuments(content)
		}

		if err != nil {
			r.Failures = append(r.Failures, Failure{File: f.File, From: from, Err: err})
			r.IsPartial = true
		}
		r.parsed[f.File] = roots
	}

	for _, root := range r.parsed[f.File] {
		f.Documents = append(f.Documents, f.value(root))
	}

	isListed := slices.ContainsFunc(r.Files, func(other ModelFile) bool { return other.Origin == f.Origin && other.IsBase == f.IsBase })
	if !isListed && r.parsed[f.File] != nil {
		r.Files = append(r.Files, f)
	}
	return f.Documents
}

// parseDocuments returns the documents before the first invalid one. The result is never nil.
func parseDocuments(content []byte) ([]*yaml.Node, error) {
	roots := []*yaml.Node{}

	for decoder := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var document yaml.Node
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			return roots, nil
		}
		if err == nil {
			err = document.Decode(new(any)) // finds duplicate keys, and aliases without an end
		}
		if err != nil {
			return roots, newSyntaxError(content, err)
		}

		roots = append(roots, document.Content...)
	}
}

func newSyntaxError(content []byte, err error) *SyntaxError {
	e := &SyntaxError{Message: err.Error()}
	if load, ok := errors.AsType[*yaml.LoadError](err); ok {
		e.Line = load.Mark.Line
		e.Column = max(load.Mark.Column, 1)
		e.Message = strings.TrimSpace(load.Message + " " + load.ContextMsg)
	}

	// The library does not name these, and people cannot see them.
	switch {
	case bytes.Contains(content, []byte("\n\t")):
		e.Message += "; the file has tabs as indentation"
	case bytes.ContainsRune(content, '\u00a0'):
		e.Message += "; the file has a no-break space (U+00A0)"
	}
	return e
}
