package scaffold

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// composeFolder is where copies of compose files go.
const composeFolder = "compose"

// readProject finds the Project of the compose files or begins a new one, and puts the files where hosts get them.
func (w *siteWriter) readProject(ctx context.Context) error {
	l, err := w.locate(ctx)
	if err != nil {
		return err
	}

	w.dotEnv, _ = os.ReadFile(filepath.Join(l.dir, ".env")) // most projects have none
	if err := w.readSource(ctx, l); err != nil {
		return err
	}

	w.project = schema.Project{Path: l.inTree, Profiles: w.outline.Profiles}
	if !slices.Equal(w.outline.Files, deploy.DefaultFiles(l.has)) {
		w.project.Files = w.outline.Files
	}

	w.nameProject(l)
	if !l.isInPlace() {
		w.project.Path = path.Join(composeFolder, w.project.NameOnHost())
	}

	if err := w.movePasswords(ctx, l); err != nil {
		return err
	}
	data := w.keepData(ctx, l)
	w.mounted = w.mountedSecrets(ctx, l, data)

	if !l.isInPlace() {
		if err := w.copyFiles(l, data); err != nil {
			return err
		}
	}

	if err := w.hideFromNodes(l); err != nil {
		return err
	}
	if err := w.findFormer(ctx); err != nil {
		return err
	}
	w.chooseNode()

	if err := w.keepSecrets(ctx, l, data); err != nil {
		return err
	}
	w.noteData(l, data)
	return w.ignore(".gitignore", w.ignored...)
}

// readSource reads the user's files, or those that COMPOSE_FILE puts in their place.
func (w *siteWriter) readSource(ctx context.Context, l location) error {
	dir := w.Dir
	p := schema.Project{Path: l.inTree, Files: l.files}
	if !l.isInPlace() {
		dir, p.Path = filepath.Split(l.dir)
	}

	if err := w.readOutline(ctx, dir, p); err != nil || len(w.outline.Chosen) == 0 {
		return err
	}

	if p.Files = w.outline.Chosen; !slices.Contains(p.Files, l.files[0]) {
		return fmt.Errorf("COMPOSE_FILE in .env names %s, but not %s; name one of those in --compose", quoteAll(p.Files), l.files[0])
	}
	return w.readOutline(ctx, dir, p)
}

func (w *siteWriter) readOutline(ctx context.Context, dir string, p schema.Project) error {
	if len(p.Files) == 0 {
		p.Files = deploy.DefaultFiles(func(name string) bool {
			return location{dir: filepath.Join(dir, p.Path)}.has(name) && !isIgnored(ctx, dir, path.Join(p.Path, name))
		})
	}

	outline, found := compose.ReadOutline(dir, &p, clone.OpenWorkTree(ctx, dir), w.dotEnv)
	w.outline = outline

	var failures []error
	for _, d := range found {
		if d.File != "" {
			d.Message = fmt.Sprintf("%s:%d: %s", filepath.Join(dir, d.File), d.Line, d.Message)
		}
		failures = append(failures, errors.New(d.Message))
	}
	return errors.Join(failures...)
}

var notInComposeName = text.Pattern(`[^a-z0-9_-]`)

// nameProject chooses the name that compose would, so that a host that has run the project finds its volumes.
func (w *siteWriter) nameProject(l location) {
	name := cmp.Or(w.outline.Name, filepath.Base(l.dir))
	name = strings.TrimLeft(notInComposeName().ReplaceAllString(strings.ToLower(name), ""), "_-")
	name = cmp.Or(w.Project, name, labelOf(w.Host))

	w.project.Meta.Name = schema.Name{Namespace: "default", Name: labelOf(name)}
	if name != labelOf(name) {
		w.project.ComposeName = name
	}
}

// copyFiles copies compose files that need no others, except for data and passwords.
// Only the user can tell which of the others belong into git.
func (w *siteWriter) copyFiles(l location, data []string) error {
	target := filepath.Join(w.Dir, w.project.Path)

	// Equal files may be another installation, with its own data and passwords.
	errTaken := fmt.Errorf("%s has a project already: to serve that, use --compose %[1]s; for another one, add --project NAME", target)
	isRepeated := slices.ContainsFunc(w.config.Routes, func(r *schema.Route) bool { return r.Host == w.Host })
	if !isRepeated && slices.ContainsFunc(w.config.Projects, func(p *schema.Project) bool { return p.Path == w.project.Path }) {
		return errTaken
	}

	isNeeded := func(name string) bool { return l.has(name) && !isBelowAny(name, data) }
	if used := lists.Filter(lists.Without(w.outline.Paths, w.mounted), isNeeded); len(used) > 0 {
		w.need("the compose file uses other files beside it: %s\n"+
			"Copy them and the compose file to a new directory %s, and use --compose %[2]s",
			quoteAll(used), target)
	}

	for _, name := range w.outline.Files {
		content, err := os.ReadFile(filepath.Join(l.dir, name))
		if err != nil {
			return err
		}
		if rewritten := w.rewritten[name]; rewritten != nil {
			content = rewritten
		}

		if w.Create(schema.File{Path: path.Join(w.project.Path, name), Content: content}) != nil {
			return errTaken
		}
	}

	w.note("Hosts run the copy in %s, so make your changes there.", target)
	return nil
}

// hideFromNodes lists the project in .poplinignore, or nodes would read its files as documents.
func (w *siteWriter) hideFromNodes(l location) error {
	tree, err := clone.Read(context.Background(), w.Dir)
	if err != nil {
		return err
	}

	folder := w.project.Path + "/"
	isRead := !l.isInPlace()
	for _, f := range tree.Files {
		if strings.HasPrefix(f.Path, folder) && compose.IsDocument(f) {
			return fmt.Errorf("nodes read the document %s; move it out of the project's directory, or list it in .poplinignore", f.Path)
		}
		isRead = isRead || strings.HasPrefix(f.Path, folder)
	}

	switch {
	case l.inTree == ".":
		return w.ignore(".poplinignore", append([]string{folder}, w.outline.Files...)...)
	case isRead:
		return w.ignore(".poplinignore", folder)
	}
	return nil
}

// findFormer goes on with the Project that runs these files already.
func (w *siteWriter) findFormer(ctx context.Context) error {
	for _, p := range w.config.Projects {
		hasFiles := p.Path == w.project.Path && (slices.Contains(p.Files, w.outline.Files[0]) || len(p.Files)+len(w.project.Files) == 0)
		hasName := p.Meta.Name == w.project.Meta.Name || p.NameOnHost() == w.project.NameOnHost()

		switch {
		case hasName && !hasFiles:
			return fmt.Errorf("the Project %s at %s runs other files; name this one with --project", p.Meta.Name, p.Meta.Place)
		case hasName || (hasFiles && w.Project == "" && w.former == nil):
			w.former = p
		}
	}
	if w.former == nil {
		return nil
	}

	w.project = *w.former
	return w.readOutline(ctx, w.Dir, *w.former)
}

// chooseNode never guesses among nodes, because the data of a project stays where it first ran.
func (w *siteWriter) chooseNode() {
	if w.former != nil {
		if w.Node != "" && !slices.Contains(w.former.Nodes, w.Node) {
			w.need("--node: the Project at %s does not run on %s; for a second one, add --project NAME", w.former.Meta.Place, w.Node)
		}
		return
	}

	var names []string
	for _, n := range w.config.Nodes {
		if !n.External {
			names = append(names, n.Meta.Name.Name)
		}
	}

	if w.Node == "" && len(names) == 1 {
		w.Node = names[0]
	}
	if w.Node == "" || (len(names) > 0 && !slices.Contains(names, w.Node)) {
		w.need("--node must name the node that runs the project and keeps its data; the Nodes are: %s", strings.Join(names, ", "))
	}

	w.project.Nodes = []string{w.Node}
}

// addProject writes the Project. It extends a former one only if that is still as this package wrote it.
func (w *siteWriter) addProject() error {
	w.noteProfiles()

	p := &w.project
	if !slices.Contains(p.Pods, w.Service) {
		p.Pods = append(slices.Clone(p.Pods), w.Service)
	}

	isSame := w.requireHostFiles()

	switch {
	case w.former == nil:
		return w.Create(schema.File{Path: path.Join("projects", p.Meta.Name.Name+".yaml"), Content: projectDocument(p)})
	case isSame && slices.Equal(p.Pods, w.former.Pods) && slices.Equal(p.Files, w.former.Files) && p.Decrypt == w.former.Decrypt:
		return nil
	case w.replace(p.Meta.Place.File, projectDocument(w.former), projectDocument(p)) == nil:
		return nil
	case p.Decrypt != w.former.Decrypt:
		return fmt.Errorf("add `decrypt: true` to the spec of the Project at %s, and repeat the command", p.Meta.Place)
	case !slices.Equal(p.Pods, w.former.Pods):
		return fmt.Errorf("add %s to spec.pods of the Project at %s, and repeat the command", w.Service, p.Meta.Place)
	}
	return fmt.Errorf("%s publishes port %d past the proxy; remove it from `ports` in %s, and repeat the command with --port %[2]d",
		w.Service, w.Port, p.Path)
}

// requireHostFiles has hosts refuse the Project until they have the files that stay out of git.
// It reports whether the document of a former Project stays as it is.
func (w *siteWriter) requireHostFiles() (isSame bool) {
	p := &w.project
	former := p.Secrets.HostFiles

	names := slices.DeleteFunc(slices.Clone(former), func(name string) bool {
		return w.toEncrypt[path.Join(p.Path, sops.EncryptedName(name))] != ""
	})
	names = lists.AppendNew(names, w.hostFiles...)

	switch {
	case slices.Equal(names, former):
		return true
	case w.isProjectEdited():
		if len(w.hostFiles) > 0 {
			w.note("Give the Project the annotation `%s: %q`, so that no host runs it without these files.",
				schema.HostFilesAnnotation, strings.Join(names, ","))
		}
		return true
	default:
		p.Secrets.HostFiles = names
		return false
	}
}

// isProjectEdited reports whether a person has written or changed the Project.
func (w *siteWriter) isProjectEdited() bool {
	if w.former == nil {
		return false
	}

	document, _ := w.read(w.former.Meta.Place.File) // readCluster has read it
	return !bytes.Equal(document, projectDocument(w.former))
}

// noteProfiles says which services hosts may not start. A former Project keeps its profiles: the local .env may be for development.
func (w *siteWriter) noteProfiles() {
	if len(w.outline.Inactive) > 0 {
		w.note("These profiles are off: %s. To use one, add it to spec.profiles of the Project.", quoteAll(w.outline.Inactive))
	}

	if len(w.project.Profiles) == 0 && len(w.outline.Selected) > 0 {
		w.note("The Project has no spec.profiles, so hosts select %s only if their .env has that in COMPOSE_PROFILES.",
			quoteAll(w.outline.Selected))
	}
}
