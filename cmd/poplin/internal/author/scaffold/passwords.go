package scaffold

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	deployer "github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// composeFile is a file of the user as it was.
type composeFile struct {
	name    string
	content []byte
	scalars []scalar
}

// movePasswords takes the passwords out of the compose files that git will get, and adds them to the project's .env.
// The user's files change only if they are in the repository.
func (w *siteWriter) movePasswords(ctx context.Context, l location) error {
	e := &extractor{known: deployer.NewVariables(nil, w.dotEnv), mentioned: map[string]bool{}}

	running := w.projectAt(l)
	if running != nil {
		e.public = running.Secrets.Public
	}

	files := w.readComposeFiles(ctx, l, running == nil)
	w.rewriteFiles(l, e, files)
	if len(w.rewritten) == 0 {
		return nil
	}

	names := strings.Join(lists.Map(e.moved, func(v variable) string { return v.name }), ", ")
	encrypted := sops.EncryptedName(".env")

	switch {
	case running != nil && len(e.moved) == 0: // the .env of this machine says nothing about that of a host
		w.rewritten = nil
		return nil
	case running != nil:
		w.need("the compose files in %s have passwords: %s. The project may run already, so move them to the .env of its hosts yourself, "+
			"as in docs/guides/secrets.md. List those that are no secrets in the Project's annotation %s",
			running.Path, names, schema.PublicAnnotation)
		return nil
	case len(e.moved) > 0 && l.isInPlace() && l.has(encrypted):
		w.need("the compose files have passwords: %s. Add them to %s with `sops edit`, and use them as ${NAME}", names, encrypted)
		return nil
	}

	for _, f := range files {
		if content := w.rewritten[f.name]; content != nil && l.isInRepository() {
			w.editOwnFile(ctx, l, f, content)
		}
	}

	if len(e.moved) == 0 {
		w.note("The compose file no longer has defaults for the passwords of .env.")
		return nil
	}
	return w.extendDotEnv(ctx, l, e.moved, names)
}

// projectAt returns the Project whose path is the user's directory, or nil.
func (w *siteWriter) projectAt(l location) *schema.Project {
	return lists.First(w.config.Projects, func(p *schema.Project) bool { return p.Path == l.inTree })
}

// readComposeFiles returns those of the project. If withUnused is true, it adds the others that a commit would have, such as
// compose.dev.yaml.
func (w *siteWriter) readComposeFiles(ctx context.Context, l location, withUnused bool) (files []composeFile) {
	names := slices.Clone(w.outline.Read)
	for _, name := range l.namesInRepository() {
		if withUnused && compose.IsFileName(name) && !isIgnored(ctx, l.dir, name) {
			names = lists.AppendNew(names, name)
		}
	}

	for _, name := range names {
		content, _ := os.ReadFile(filepath.Join(l.dir, name)) // readSource has checked the files that hosts use
		if scalars, err := scalarsOf(content); err == nil {
			files = append(files, composeFile{name, content, scalars})
		}
	}
	return files
}

// rewriteFiles fills w.rewritten, and asks the user to move the passwords that stay.
func (w *siteWriter) rewriteFiles(l location, e *extractor, files []composeFile) {
	for _, f := range files {
		e.learnNames(f.scalars)
	}
	for _, f := range files {
		e.learnPasswords(f.scalars)
	}
	for _, f := range files {
		e.rewriteFile(f.content, f.scalars) // a value may repeat a password that only a later one reveals
	}

	w.rewritten = map[string][]byte{}
	for _, f := range files {
		content, stuck := e.rewriteFile(f.content, f.scalars)
		stuck = lists.AppendNew(stuck, e.verify(f.scalars, content, withVariables(w.dotEnv, e.moved))...)

		if len(stuck) > 0 && bytes.IndexByte(f.content, 0) >= 0 {
			w.need("%s has passwords, and is not UTF-8; convert it, so that they can be moved to .env", filepath.Join(l.dir, f.name))
			continue
		}

		for _, place := range stuck {
			w.need("%s:%s has a password that cannot be moved as it is written; put the value into .env, and write ${NAME} in its place",
				filepath.Join(l.dir, f.name), place)
		}
		if !bytes.Equal(content, f.content) {
			w.rewritten[f.name] = content
		}
	}
}

// editOwnFile replaces a compose file in the repository.
func (w *siteWriter) editOwnFile(ctx context.Context, l location, f composeFile, content []byte) {
	name := w.relative(filepath.Join(l.dir, f.name))
	if name == "" {
		return // git has only a link to it
	}

	w.edits = append(w.edits, edit{path: name, former: f.content, content: content, isRewritten: true})
	if len(l.git(ctx, f.name, "ls-tree", "-z", "--name-only", "HEAD")) > 0 {
		w.note("Warning: earlier commits of %s may have its passwords, so change them", filepath.Join(w.Dir, name))
	}
}

// extendDotEnv adds variables to the .env beside the compose files in the repository. That of a copy starts as the user's.
func (w *siteWriter) extendDotEnv(ctx context.Context, l location, moved []variable, names string) error {
	name := path.Join(w.project.Path, ".env")
	if l.isInRepository() {
		name = path.Join(l.inTree, ".env")
	}

	file := filepath.Join(w.Dir, name)
	former, err := w.read(name)

	switch {
	case w.isLink(name) || bytes.IndexByte(former, 0) >= 0 || bytes.IndexByte(w.dotEnv, 0) >= 0:
		w.need("the compose files have passwords, but .env is a link or not UTF-8; add %s to it, and use them as ${NAME}", names)
		return nil
	case err != nil:
		return err
	case (location{dir: w.Dir}).lists(ctx, name):
		w.need("the passwords of the compose files belong into %s, which git tracks; run `%s`",
			file, text.Command("git rm --cached %s", file))
		return nil
	}

	if former != nil {
		w.dotEnv = former
	}
	present := deployer.NewVariables(nil, w.dotEnv)
	for _, v := range moved {
		if present.Expand("${"+v.name+"+set}") == "" {
			w.dotEnv = withVariables(w.dotEnv, []variable{v})
		} else if present.Expand("$"+v.name) != v.value {
			w.note("Warning: %s keeps its own value of %s, which differs from that in the compose file", file, v.name)
		}
	}

	w.edits = append(w.edits, edit{path: name, former: former, content: w.dotEnv, isPrivate: true})
	w.ignored = append(w.ignored, name)
	w.dotEnvFile = file
	w.note("The passwords of the compose file are now in %s: %s.", file, names)
	return nil
}

func withVariables(dotEnv []byte, variables []variable) []byte {
	content := slices.Clone(dotEnv)
	for _, v := range variables {
		if len(content) > 0 && !bytes.HasSuffix(content, []byte("\n")) {
			content = append(content, newlineOf(dotEnv)...)
		}
		content = append(content, v.String()+newlineOf(dotEnv)...)
	}
	return content
}

func (c *Change) isLink(name string) bool {
	info, err := os.Lstat(filepath.Join(c.Dir, name))
	return err == nil && info.Mode()&fs.ModeSymlink != 0
}
