package compose

import (
	"cmp"
	"path"
	"path/filepath"
	"strings"

	deployer "github.com/poplin-net/poplin/cmd/internal/compose"
)

// reference is a path in a value of a compose file.
type reference struct {
	deployer.Value
	path string
}

func refer(v deployer.Value) reference { return reference{Value: v, path: v.Text()} }

// service is a service of all compose files together.
type service struct {
	values   deployer.Definition
	profiles []string
	// paths are by field, and then by what a later file must repeat to replace one, such as the target of a mount.
	paths map[string]map[string]reference
}

func newService(values deployer.Definition) *service {
	s := &service{values: values, paths: map[string]map[string]reference{}}

	for field, elements := range values {
		paths := map[string]reference{}
		s.paths[field] = paths

		for _, v := range elements {
			switch field {
			case "profiles":
				s.profiles = append(s.profiles, v.Text())
			case "volumes":
				source, _, _ := strings.Cut(v.ShortOrField("source").Text(), ":")
				paths[parseMount(v).target] = reference{Value: v, path: source}
			case "env_file", "label_file":
				if file := v.ShortOrField("path"); v.Field("required").Text() != "false" {
					paths[file.Text()] = refer(file)
				}
			case "build":
				mergeBuild(paths, v)
			}
		}
	}
	return s
}

// mergeBuild records the paths of a build.
func mergeBuild(paths map[string]reference, build deployer.Value) {
	if v := build.ShortOrField("context"); v.Text() != "" {
		paths["context"] = refer(v)
	}

	context := cmp.Or(paths["context"], reference{Value: build, path: "."})
	if v := build.Field("dockerfile"); deployer.IsRelative(context.path) && strings.HasPrefix(v.Text(), "..") {
		v.Dir = path.Join(context.Dir, context.path)
		paths["dockerfile"] = refer(v)
	}

	// These are a map, or a list of NAME=PATH.
	others := build.Field("additional_contexts")
	for name, v := range others.Fields() {
		paths["context "+name] = refer(v)
	}
	for _, v := range others.Elements() {
		if name, dir, ok := strings.Cut(v.Text(), "="); ok {
			paths["context "+name] = reference{Value: v, path: dir}
		}
	}
}

// checkServices checks the paths of the services that the Project's profiles enable.
func (c *projectChecker) checkServices() {
	if len(c.services) == 0 && !c.model.IsPartial {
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

// resolve returns a path relative to that of the Project, and refuses one that leaves it. ok is false unless the path is known.
func (c *projectChecker) resolve(r reference) (name string, ok bool) {
	if !deployer.IsRelative(r.path) || path.IsAbs(r.Dir) {
		return "", false
	}

	head, _, hasVariable := strings.Cut(r.path, "$")
	if name = path.Join(r.Dir, head); filepath.IsLocal(name) {
		c.named = append(c.named, name)
		return name, !hasVariable
	}

	at := c.place(r.File, r.Node)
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
