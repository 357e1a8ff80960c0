package compose

import (
	"cmp"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema"
)

// maxVisits ends a file that includes itself with ever new directories.
const maxVisits = 1000

// origin is a compose file, and the directory to which its paths are relative.
type origin struct{ file, dir string }

// visit is the reading of a whole file, or of the service that the service heir extends.
type visit struct {
	origin
	base, heir string
}

// reference is a path in a compose file.
type reference struct {
	origin
	node *yaml.Node
	path string
}

// service is a service after the files that were read so far.
type service struct {
	profiles []string
	// paths are by field, and then by what a later file must repeat to replace one, such as the target of a mount.
	paths map[string]map[string]reference
	// values has the elements of each field, in the order of the files.
	values map[string][]reference
}

func (c *projectChecker) isFirst(v visit) bool {
	if len(c.seen) >= maxVisits {
		c.isPartial = true
		return false
	}

	wasSeen := c.seen[v]
	c.seen[v] = true
	return !wasSeen
}

// load merges a compose file into the services. from is the place that names the file.
func (c *projectChecker) load(from schema.Diagnostic, o origin) {
	if !c.isFirst(visit{origin: o}) {
		return
	}

	for _, m := range c.read(from, o.file) {
		for _, entry := range m.Include {
			c.include(o, &entry)
		}

		for _, name := range slices.Sorted(maps.Keys(m.Services)) {
			if c.services[name] == nil {
				c.services[name] = &service{paths: map[string]map[string]reference{}, values: map[string][]reference{}}
			}
			c.merge(o, name, m.Services[name])
		}

		for _, source := range slices.AppendSeq(slices.Collect(maps.Values(m.Configs)), maps.Values(m.Secrets)) {
			c.resolve(o.refer(followAlias(&source.File)))
		}
	}
}

func (o origin) refer(n *yaml.Node) reference { return reference{origin: o, node: n, path: n.Value} }

// include loads an entry of include.
func (c *projectChecker) include(o origin, entry *yaml.Node) {
	for _, n := range elementsOf(fieldOf(entry, "env_file")) {
		c.resolve(o.refer(n))
	}

	dir, isDirKnown := "", true
	if n := fieldOf(entry, "project_directory"); n.Value != "" {
		dir, isDirKnown = c.resolve(o.refer(n))
	}

	for _, n := range elementsOf(shortOrField(entry, "path")) {
		file, ok := c.resolve(o.refer(n))
		if !ok || !isDirKnown {
			c.isPartial = true
			return
		}

		dir = cmp.Or(dir, path.Dir(file))
		c.load(c.place(o.file, n), origin{file: file, dir: dir})
	}
}

// merge applies the fields of a service in one file, after those that it extends.
func (c *projectChecker) merge(o origin, name string, fields map[string]yaml.Node) {
	if extends, ok := fields["extends"]; ok {
		c.extend(o, name, &extends)
	}

	s := c.services[name]
	for field, value := range fields {
		replaces := value.Tag == "!reset" || value.Tag == "!override"
		if replaces && field == "profiles" {
			s.profiles = nil
		}
		if replaces || s.paths[field] == nil {
			s.paths[field] = map[string]reference{}
			s.values[field] = nil
		}
		if value.Tag == "!reset" {
			continue
		}

		for _, n := range elementsOf(&value) {
			s.values[field] = append(s.values[field], o.refer(n))

			switch field {
			case "profiles":
				s.profiles = append(s.profiles, n.Value)
			case "volumes":
				s.paths[field][mountTarget(n)] = reference{origin: o, node: n, path: mountSource(n)}
			case "env_file", "label_file":
				if file := shortOrField(n, "path"); fieldOf(n, "required").Value != "false" {
					s.paths[field][file.Value] = o.refer(file)
				}
			case "build":
				o.mergeBuild(s.paths[field], n)
			}
		}
	}
}

func mountSource(n *yaml.Node) string {
	source, _, _ := strings.Cut(shortOrField(n, "source").Value, ":")
	return source
}

func mountTarget(n *yaml.Node) string {
	parts := strings.Split(expand(shortOrField(n, "target").Value), ":")
	return parts[min(1, len(parts)-1)]
}

// mergeBuild records the paths of a build.
func (o origin) mergeBuild(paths map[string]reference, build *yaml.Node) {
	if n := shortOrField(build, "context"); n.Value != "" {
		paths["context"] = o.refer(n)
	}

	context := cmp.Or(paths["context"], reference{origin: o, path: "."})
	if n := fieldOf(build, "dockerfile"); isRelative(context.path) && strings.HasPrefix(n.Value, "..") {
		paths["dockerfile"] = origin{file: o.file, dir: path.Join(context.dir, context.path)}.refer(n)
	}

	// These are a map, or a list of NAME=PATH.
	others := fieldOf(build, "additional_contexts")
	for i, n := range others.Content {
		if others.Kind == yaml.SequenceNode {
			name, dir, _ := strings.Cut(n.Value, "=")
			paths["context "+name] = reference{origin: o, node: n, path: dir}
		} else if i%2 == 1 {
			paths["context "+others.Content[i-1].Value] = o.refer(n)
		}
	}
}

// extend merges the service that a value of extends names into the service heir.
func (c *projectChecker) extend(o origin, heir string, extends *yaml.Node) {
	from := c.place(o.file, extends)
	if n := fieldOf(extends, "file"); n.Value != "" {
		file, ok := c.resolve(o.refer(n))
		if !ok {
			return
		}
		o = origin{file: file, dir: path.Dir(file)}
	}

	base := shortOrField(extends, "service").Value
	if c.isFirst(visit{origin: o, base: base, heir: heir}) {
		for _, m := range c.read(from, o.file) {
			c.merge(o, heir, m.Services[base])
		}
	}
}

// checkServices checks the paths of the services that the Project's profiles enable.
func (c *projectChecker) checkServices() {
	if len(c.services) == 0 && !c.isPartial {
		c.refuse(c.field("spec.path"), "the compose files in %s have no services", c.project.Path)
	}

	for _, s := range c.services {
		if !c.isEnabled(s) {
			continue
		}

		for _, references := range s.paths {
			for _, r := range references {
				c.resolve(r)
			}
		}
	}
}

// isRelative is false for a URL, a path of the host, and one that starts with a variable of the host.
func isRelative(name string) bool {
	head, _, _ := strings.Cut(name, "$")
	return head != "" && strings.IndexAny(head, "/~") != 0 && !strings.Contains(head, ":")
}

// resolve returns a path relative to that of the Project, and refuses one that leaves it. ok is false unless the path is known.
func (c *projectChecker) resolve(r reference) (name string, ok bool) {
	if !isRelative(r.path) {
		return "", false
	}

	head, _, hasVariable := strings.Cut(r.path, "$")
	if name = path.Join(r.dir, head); filepath.IsLocal(name) {
		c.named = append(c.named, name)
		return name, !hasVariable
	}

	at := c.place(r.file, r.node)
	parent := c.project.Path
	for range strings.Count(name+"/", "../") {
		parent = path.Dir(parent)
	}

	const leaves = "%.80q leaves %s, and hosts copy only that directory; "
	if parent == "." {
		c.refuse(at, leaves+"move both into a common parent, set spec.path to that, and spec.files to the compose file", r.path, c.project.Path)
		return "", false
	}

	var files []string
	for _, file := range c.composeFiles() {
		files = append(files, path.Join(strings.TrimPrefix(c.project.Path, parent+"/"), file))
	}
	c.refuse(at, leaves+"use the common parent in the Project: path: %s, files: [%s]",
		r.path, c.project.Path, parent, strings.Join(files, ", "))
	return "", false
}
