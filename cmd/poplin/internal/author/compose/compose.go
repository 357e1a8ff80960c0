// Package compose checks the compose files that a repository delivers beside its documents.
package compose

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	deployer "github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// fileName matches compose.yaml, docker-compose.yml, compose.override.yaml, shop.compose.yml and the like.
var fileName = text.Pattern(`^(.*[._-])?compose([._-].*)?\.ya?ml$`)

// IsFileName reports whether a name is usual for a compose file.
func IsFileName(name string) bool { return fileName().MatchString(name) }

// Warnings returns a warning for each writable mount of a path in the checkout, in all compose files below root.
// It skips what it cannot read: compose reports that itself. It also skips the paths in copied, from whose copies Projects run.
func Warnings(root string, copied ...string) schema.Diagnostics {
	c := &checker{root: root}

	_ = fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case entry.IsDir() && name != "." && strings.HasPrefix(entry.Name(), "."):
			return fs.SkipDir
		case entry.IsDir() && slices.Contains(copied, name):
			return fs.SkipDir
		case fileName().MatchString(entry.Name()) && !slices.Contains(copied, name):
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
	found schema.Diagnostics
}

// checkFile checks a compose file, and those that it includes or extends.
func (c *checker) checkFile(name string) {
	model := deployer.Read(c.content, []string{name}, nil)

	for _, f := range model.Files {
		for _, document := range f.Documents {
			c.checkDocument(document)
		}
	}

	for _, f := range model.Failures {
		if errors.Is(f.Err, errTooLarge) {
			c.found = append(c.found, schema.Diagnostic{
				Severity: schema.Warning, File: schema.Printable(f.File), Message: "compose file: " + f.Err.Error(), Advisory: true,
			})
		}
	}
}

func (c *checker) content(name string) ([]byte, error) {
	content, err := readLimited(os.DirFS(c.root), name)
	if err != nil {
		return nil, err
	}
	return text.Decode(content), nil
}

func (c *checker) checkDocument(document deployer.Value) {
	volumes := document.Field("volumes").Fields()

	for _, service := range document.Field("services").Fields() {
		for _, entry := range service.Field("volumes").Elements() {
			m := parseMount(entry)
			if volume, ok := volumes[m.source]; ok {
				m.source = volume.Field("driver_opts").Field("device").LikelyText()
			}

			if name, ok := m.inCheckout(path.Dir(entry.File)); ok && !m.readOnly && !c.leadsOutside(name) {
				c.found = append(c.found, schema.Diagnostic{
					Severity: schema.Warning, File: schema.Printable(entry.File),
					Line: entry.Node.Line, Column: entry.Node.Column, Width: 1,
					Message: fmt.Sprintf("%.80q is a writable mount below the checkout, where data is not safe from commits; "+
						"use a named volume or a path such as /srv/NAME, or make the mount read-only (:ro)", m.source),
					Advisory: c.hasContent(name), // most likely the container only reads it
				})
			}
		}
	}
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
	target   string
	readOnly bool
}

func parseMount(entry deployer.Value) mount { return splitMount(entry, deployer.Value.LikelyText) }

// splitMount reads the short syntax, SOURCE:TARGET:OPTIONS, and the long one.
func splitMount(entry deployer.Value, text func(deployer.Value) string) mount {
	if entry.Node.Kind == yaml.ScalarNode {
		parts := strings.Split(text(entry), ":")
		if len(parts) < 2 {
			return mount{target: parts[0]}
		}
		return mount{source: parts[0], target: parts[1], readOnly: len(parts) > 2 && slices.Contains(strings.Split(parts[2], ","), "ro")}
	}

	m := mount{source: text(entry.Field("source")), target: text(entry.Field("target"))}
	m.readOnly = isTrue(text(entry.Field("read_only")))
	if entry.Field("type").Text() == "bind" && strings.IndexAny(m.source, "./~$") != 0 {
		m.source = "./" + m.source
	}
	return m
}

func isTrue(text string) bool {
	return slices.Contains([]string{"true", "yes", "y", "on"}, strings.ToLower(text))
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
