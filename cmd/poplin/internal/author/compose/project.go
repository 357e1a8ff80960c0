package compose

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	deployer "github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/text"
)

// ProjectsOf returns the Projects of ConfigOf.
func ProjectsOf(files []schema.File) []*schema.Project { return ConfigOf(files).Projects }

// ConfigOf returns the documents of a tree with Projects, and else none. If the tree is invalid, it leaves out the files with errors,
// because these may be the compose files of a Project that .poplinignore lacks.
func ConfigOf(files []schema.File) *schema.Config {
	if !slices.ContainsFunc(files, func(f schema.File) bool { return mentions(f, "Project") }) {
		return new(schema.Config)
	}

	p := parser.New()
	config, diagnostics := p.Parse(files)
	if config == nil {
		config, _ = p.Parse(slices.DeleteFunc(slices.Clone(files), func(f schema.File) bool {
			return slices.ContainsFunc(diagnostics, func(d schema.Diagnostic) bool { return d.Severity == schema.Error && d.File == f.Path })
		}))
	}
	return cmp.Or(config, new(schema.Config))
}

func mentions(f schema.File, word string) bool {
	content := text.Decode(f.Content)
	return bytes.Contains(content, []byte(word))
}

// CheckProjects returns the reasons for which hosts would refuse to deploy Projects, as far as the files tell, and warnings.
func CheckProjects(ctx context.Context, tree source.Tree, projects []*schema.Project, work *clone.WorkTree) schema.Diagnostics {
	var found schema.Diagnostics
	for _, p := range projects {
		c := newProjectChecker(p, work)
		c.checkIgnored(tree.Files)
		c.check(tree.Resolved)
		c.checkPortsFiles(tree, projects)
		c.checkIgnoredMounts(ctx, tree.Resolved)
		found = append(found, c.found...)
	}

	return sorted(found)
}

// projectChecker checks the files of one Project. Their names are relative to its path.
type projectChecker struct {
	project *schema.Project
	root    fs.FS // the tree; work.Resolve keeps paths from leaving it
	work    *clone.WorkTree
	// profiles are the active ones. "*" stands for all.
	profiles []string

	// variables is nil if only the hosts know them.
	variables *deployer.Variables

	model    *deployer.Model
	services map[string]*service
	// named are the paths that the files name, and secrets are those of secrets.
	named, secrets []string
	// ignoredFiles are the mounted files that checkIgnoredMounts has refused.
	ignoredFiles []string
	// decrypted is the result of decryptedFiles.
	decrypted map[string]string

	found schema.Diagnostics
}

func newProjectChecker(p *schema.Project, work *clone.WorkTree) *projectChecker {
	return &projectChecker{project: p, work: work, profiles: p.Profiles, services: map[string]*service{}}
}

// field returns the place of a finding about a field of the Project.
func (c *projectChecker) field(name string) schema.Diagnostic {
	at := c.project.Meta.Place
	return schema.Diagnostic{File: at.File, Line: at.Line, Column: at.Column, Path: name}
}

func (c *projectChecker) refuse(at schema.Diagnostic, format string, args ...any) {
	at.Severity = schema.Error
	at.Width = 1
	at.Object = "Project " + c.project.Meta.Name.String()
	at.Message = schema.Printable(fmt.Sprintf(format, args...))
	c.found = append(c.found, at)
}

func (c *projectChecker) warn(at schema.Diagnostic, format string, args ...any) {
	c.refuse(at, format, args...)
	c.found[len(c.found)-1].Severity = schema.Warning
}

var escapePattern = strings.NewReplacer("*", `\*`, "?", `\?`, "[", `\[`)

// checkIgnored finds files of the Project among those that nodes read as documents.
func (c *projectChecker) checkIgnored(read []schema.File) {
	const message = "nodes read %s as documents; add this line to .poplinignore: /%s"
	folder := c.project.Path + "/"

	var others []string
	holdsDocuments := false
	for _, f := range read {
		switch {
		case !strings.HasPrefix(f.Path, folder):
		case documentVersion().Match(f.Content):
			holdsDocuments = true
		default:
			others = append(others, f.Path)
		}
	}

	if len(others) > 0 && !holdsDocuments && !strings.HasPrefix(c.project.Meta.Place.File, folder) {
		c.refuse(c.field("spec.path"), message, "the project's files", escapePattern.Replace(folder))
		return
	}

	// A line for the whole folder would remove its documents.
	for _, name := range others {
		if fileName().MatchString(path.Base(name)) || slices.Contains(c.project.Files, strings.TrimPrefix(name, folder)) {
			c.refuse(c.field("spec.path"), message, name, escapePattern.Replace(name))
		}
	}
}

// documentVersion matches the apiVersion of a document, but not that of Grafana's settings, which is a number.
var documentVersion = text.Pattern(`apiVersion"?: *["']?[a-z]`)

const isOmitted = "git ignores it or has it in a submodule, so hosts do not get it"

func (c *projectChecker) check(treeDir string) {
	p := c.project
	dir, err := c.work.Resolve(p.Path)
	if err == nil {
		_, err = c.work.Origins(p.Path)
	}
	if err != nil && !errors.Is(err, os.ErrPermission) { // a container that ran here may have left its data
		c.refuse(c.field("spec.path"), "%s: %v", p.Path, err)
		return
	}

	if info, err := os.Stat(path.Join(treeDir, dir)); err != nil || !info.IsDir() || hasOtherCase(os.DirFS(treeDir), dir) {
		c.refuse(c.field("spec.path"), "there is no directory %s; spec.path is relative to the root of the documents", p.Path)
		return
	}
	if c.work.Omits(dir) {
		c.refuse(c.field("spec.path"), "%s: %s", p.Path, isOmitted)
		return
	}

	c.root = os.DirFS(treeDir)
	files := c.composeFiles()
	if len(files) == 0 {
		c.refuse(c.field("spec.path"), "%s has no compose.yaml or docker-compose.yml for hosts; commit one, or set spec.files", p.Path)
		return
	}

	c.decrypted = c.decryptedFiles()
	c.read(files)
	c.checkServices()
	c.checkNames("spec.pods", p.Pods)
	c.checkNames("spec.jobs", p.Jobs)
}

func (c *projectChecker) composeFiles() []string {
	if len(c.project.Files) > 0 {
		return c.project.Files
	}
	return deploy.DefaultFiles(c.isCommitted)
}

func (c *projectChecker) isCommitted(name string) bool {
	dir, _ := c.work.Resolve(c.project.Path) // check has reported the error
	name = path.Join(dir, name)

	info, err := fs.Lstat(c.root, name)
	return err == nil && !info.IsDir() && !c.work.Omits(name) && !hasOtherCase(c.root, name)
}

// checkNames refuses the entries of a field that name no service.
func (c *projectChecker) checkNames(field string, names []string) {
	for _, name := range names {
		switch s := c.services[name]; {
		case c.model.IsPartial:
		case s == nil:
			known := slices.Collect(maps.Keys(c.services))
			c.refuse(c.field(field), "the compose files have no service %q%s", name, parser.DidYouMean(name, known))
		case !c.isEnabled(s): // COMPOSE_PROFILES in a .env may still enable it
			c.warn(c.field(field), "the service %s needs the profile %.80q; add it to spec.profiles", name, cmp.Or(s.profiles...))
		}
	}
}

// checkPortsFiles refuses a file of `poplin site add` that no Project uses, because it is what closes the port of a site.
func (c *projectChecker) checkPortsFiles(tree source.Tree, checked []*schema.Project) {
	if c.found.Errors() > 0 {
		return
	}

	for _, name := range c.findPortsFiles(tree.Resolved) {
		isRead := slices.ContainsFunc(c.model.Files, func(f deployer.ModelFile) bool { return f.File == name })
		listsIt := func(p *schema.Project) bool {
			return slices.ContainsFunc(p.Files, func(file string) bool { return path.Join(p.Path, file) == path.Join(c.project.Path, name) })
		}

		// `site add` checks only one of the Projects that share a directory.
		if isRead || slices.ContainsFunc(checked, listsIt) || slices.ContainsFunc(ProjectsOf(tree.Files), listsIt) {
			continue
		}

		c.refuse(c.field("spec.files"), "without %s, hosts may publish a port past the proxy; add the file to spec.files, or delete it", name)
	}
}

// findPortsFiles looks in the Project's path and beside each listed or included file, because the path may have moved to a parent.
func (c *projectChecker) findPortsFiles(treeDir string) []string {
	dirs := map[string]bool{".": true}
	for _, f := range c.model.Files {
		if !f.IsBase {
			dirs[path.Dir(f.File)] = true
		}
	}

	var found []string
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		names, _ := fs.Glob(os.DirFS(path.Join(treeDir, c.project.Path, dir)), "poplin.*-[0-9]*.yaml") // only a bad pattern fails
		for _, name := range names {
			found = append(found, path.Join(dir, name))
		}
	}
	return found
}
