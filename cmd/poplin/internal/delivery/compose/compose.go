// Package compose checks the compose files that a repository delivers beside its documents.
package compose

import (
	"bytes"
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/text"
)

// fileName matches compose.yaml, docker-compose.yml, compose.override.yaml, shop.compose.yml and the like.
var fileName = regexp.MustCompile(`^(.*[._-])?compose([._-].*)?\.ya?ml$`)

// Warnings returns a warning for each writable mount of a path in the checkout, in all compose files below root.
// It skips what it cannot read: compose reports that itself. It also skips the paths in copied, from whose copies Projects run.
func Warnings(root string, copied ...string) schema.Diagnostics {
	c := &checker{root: root, seen: make(map[string]bool)}

	_ = fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case entry.IsDir() && name != "." && strings.HasPrefix(entry.Name(), "."):
			return fs.SkipDir
		case entry.IsDir() && slices.Contains(copied, name):
			return fs.SkipDir
		case fileName.MatchString(entry.Name()) && !slices.Contains(copied, name):
			c.checkFile(name)
		}
		return nil
	})

	return sorted(c.found)
}

// sorted orders findings by place, without repetitions.
func sorted(found schema.Diagnostics) schema.Diagnostics {
	slices.SortFunc(found, func(a, b schema.Diagnostic) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column),
			cmp.Compare(a.Object, b.Object), cmp.Compare(a.Message, b.Message))
	})
	return slices.Compact(found) // services can share their mounts through an anchor
}

type checker struct {
	root  string
	seen  map[string]bool // files
	found schema.Diagnostics
}

// project has the parts of a compose file that lead to mounts. Nodes stand for the values that have several forms.
type project struct {
	Include  []yaml.Node
	Services map[string]struct {
		Volumes []yaml.Node
		Extends yaml.Node
	}
	Volumes map[string]struct {
		Options struct{ Device string } `yaml:"driver_opts"`
	}
}

func (c *checker) checkFile(name string) {
	file := filepath.Join(c.root, name)
	info, err := os.Stat(file)
	if c.seen[name] || !filepath.IsLocal(name) || err != nil || !info.Mode().IsRegular() || info.Size() > source.MaxFile {
		return
	}
	c.seen[name] = true

	content, err := os.ReadFile(file)
	if err == nil {
		content, err = text.Decode(content)
	}
	if err != nil {
		return
	}

	for decoder := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var document yaml.Node
		if decoder.Decode(&document) != nil {
			return
		}

		var p project
		_ = document.Decode(&p) // a value of a wrong type does not hide the others
		c.checkProject(name, p)
	}
}

func (c *checker) checkProject(file string, p project) {
	others := p.Include

	for _, service := range p.Services {
		others = append(others, service.Extends)

		for _, node := range service.Volumes {
			m := parseMount(&node)
			if volume, ok := p.Volumes[m.source]; ok {
				m = mount{source: expand(volume.Options.Device), readOnly: m.readOnly}
			}

			if name, ok := m.inCheckout(path.Dir(file)); ok && !m.readOnly && !c.leadsOutside(name) {
				c.found = append(c.found, schema.Diagnostic{
					Severity: schema.Warning, File: schema.Printable(file), Line: node.Line, Column: node.Column, Width: 1,
					Message: fmt.Sprintf("%.80q is a writable mount below the checkout, where data is not safe from commits; "+
						"use a named volume or a path such as /srv/NAME, or make the mount read-only (:ro)", m.source),
					Advisory: c.hasContent(name), // most likely the container only reads it
				})
			}
		}
	}

	for _, node := range others {
		for _, name := range referredFiles(&node) {
			c.checkFile(path.Join(path.Dir(file), name))
		}
	}
}

// referredFiles returns the files in a value of include or extends.
func referredFiles(node *yaml.Node) []string {
	if node.Kind == yaml.ScalarNode && (path.Ext(node.Value) == ".yaml" || path.Ext(node.Value) == ".yml") {
		return []string{node.Value}
	}

	var files []string
	for _, child := range node.Content {
		files = append(files, referredFiles(child)...)
	}
	return files
}

// leadsOutside reports whether a path passes a symbolic link to a place of the host, such as /srv/shop.
func (c *checker) leadsOutside(name string) bool {
	for ; name != "."; name = path.Dir(name) {
		if target, _ := os.Readlink(filepath.Join(c.root, name)); path.IsAbs(target) {
			_, inside := mount{source: target}.inCheckout(".")
			return !inside
		}
	}
	return false
}

// hasContent reports whether a path is a file that is not empty, or a directory with more than placeholders such as .gitkeep.
func (c *checker) hasContent(name string) bool {
	file := filepath.Join(c.root, name)
	if info, err := os.Stat(file); err != nil || !info.IsDir() {
		return err == nil && info.Size() > 0
	}

	entries, _ := os.ReadDir(file)
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), ".") })
}

// mount is an entry in the volumes of a service.
type mount struct {
	source   string // a path, the name of a volume, or ""
	readOnly bool
}

// parseMount reads the short syntax, SOURCE:TARGET:OPTIONS, and the long one.
func parseMount(node *yaml.Node) mount {
	var short string
	if node.Decode(&short) == nil {
		parts := strings.Split(expand(short), ":")
		if len(parts) < 2 {
			return mount{}
		}
		return mount{source: parts[0], readOnly: len(parts) > 2 && slices.Contains(strings.Split(parts[2], ","), "ro")}
	}

	var long struct {
		Type     string
		Source   string
		ReadOnly string `yaml:"read_only"`
	}
	if node.Decode(&long) != nil {
		return mount{}
	}

	m := mount{source: expand(long.Source)}
	m.readOnly = slices.Contains([]string{"true", "yes", "y", "on"}, strings.ToLower(expand(long.ReadOnly)))
	if long.Type == "bind" && strings.IndexAny(m.source, "./~$") != 0 {
		m.source = "./" + m.source
	}
	return m
}

// expand replaces variables by their defaults, and PWD by the directory of the project. Of other variables it leaves a $.
func expand(value string) string {
	return os.Expand(value, func(variable string) string {
		if _, fallback, ok := strings.Cut(variable, "-"); ok && !strings.Contains(variable, "?") {
			return fallback
		}
		if variable == "PWD" {
			return "."
		}
		return "$"
	})
}

// inCheckout returns the source as a path in the checkout, if it is one. dir is that of the compose file.
func (m mount) inCheckout(dir string) (string, bool) {
	for _, link := range []string{"/etc/poplin/config/", "/var/lib/poplin-sync/current/"} {
		if name, ok := strings.CutPrefix(path.Clean(m.source)+"/", link); ok {
			return path.Clean(name), true
		}
	}

	name := path.Join(dir, m.source)
	return name, strings.HasPrefix(m.source, ".") && filepath.IsLocal(name)
}
