package secrets

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

var (
	// envName matches the usual names of env files, and sampleName those whose values are placeholders.
	envName    = text.Pattern(`\.env$|(^|/)\.env[._-][^/]*$`)
	sampleName = text.Pattern(`(?i)(example|sample|template|dist|test|testing)(\.env)?$`)
)

// IsEnvName reports whether a path is usual for an env file that has real values.
func IsEnvName(name string) bool {
	return envName().MatchString(name) && !sampleName().MatchString(name)
}

// CheckPlain finds the passwords that a commit of the work tree, or of what is staged, would leave readable. It searches the files of
// the Projects, and the env files beside them. This is a guess, so hosts never run it. No message has a value.
func CheckPlain(ctx context.Context, dir string, projects []*schema.Project, work *clone.WorkTree) (found schema.Diagnostics) {
	git := listGit(ctx, dir)
	readWorkTree := func(origin string) []byte {
		content, _ := sops.ReadFile(dir, origin) // a link may lead to no file
		return content
	}
	readStaged := func(origin string) []byte {
		if !git.staged[origin] {
			return readWorkTree(origin)
		}
		content, _ := clone.Git(ctx, dir, "cat-file", "blob", ":./"+origin) // a submodule has none
		return []byte(content)
	}

	// The other files count as a Project without a path, to which the annotations of all Projects apply.
	others := &plainSearch{project: new(schema.Project), git: git, origins: map[string]string{}, reported: map[variable]bool{}}
	for name := range git.committable {
		if envName().MatchString(name) {
			others.origins[name] = name
		}
	}

	for _, p := range projects {
		origins, _ := deploy.Origins(work, p.Path) // compose.CheckProjects reports the error
		s := &plainSearch{project: p, git: git, origins: origins, reported: map[variable]bool{}}
		s.search(readWorkTree)

		if len(git.staged) > 0 {
			s.addStaged(work)
			s.search(readStaged)
		}
		found = append(found, s.found...)

		others.project.Secrets.Public = lists.Union(others.project.Secrets.Public, p.Secrets.Public)
		for _, origin := range s.origins {
			delete(others.origins, origin)
		}
	}

	others.search(readWorkTree)
	others.search(readStaged)
	return append(found, others.found...)
}

// gitFiles has paths relative to the documents. Outside of a repository it is empty.
type gitFiles struct {
	committable map[string]bool // git tracks them, or does not ignore them
	staged      map[string]bool // the index has a version that the last commit lacks
}

// listGit also works before the first commit, when a clone.WorkTree does not know what git ignores.
func listGit(ctx context.Context, dir string) gitFiles {
	list := func(args ...string) map[string]bool {
		out, _ := clone.Git(ctx, dir, args...) // it fails outside of a repository

		names := map[string]bool{}
		for name := range strings.FieldsFuncSeq(out, func(r rune) bool { return r == 0 }) {
			names[name] = true
		}
		return names
	}

	return gitFiles{
		committable: list("ls-files", "-z", "--cached", "--others", "--exclude-standard"),
		staged:      list("diff", "--cached", "-z", "--name-only", "--relative", "--no-renames", "--diff-filter=d"),
	}
}

// plainSearch is the search in the files of one Project.
type plainSearch struct {
	project *schema.Project
	git     gitFiles
	origins map[string]string

	reported map[variable]bool
	found    schema.Diagnostics
}

// variable is a name in a file of the project.
type variable struct{ file, name string }

// addStaged adds the files that were deleted after they were staged.
func (s *plainSearch) addStaged(work *clone.WorkTree) {
	folder, _ := work.Resolve(s.project.Path) // compose.CheckProjects reports the error
	for origin := range s.git.staged {
		if name, isBelow := strings.CutPrefix(origin, folder+"/"); isBelow && s.origins[name] == "" {
			s.origins[name] = origin
		}
	}
}

func (s *plainSearch) search(read func(origin string) []byte) {
	d := deliveryOf(s.project, s.origins, read)

	for _, name := range d.Files {
		if slices.Contains(d.Inputs.EnvFiles, name) || IsEnvName(name) {
			s.searchEnvFile(name, d.Read(name))
		}
	}

	for _, f := range d.Inputs.Model().Files {
		for _, document := range f.Documents {
			for _, a := range compose.InlineAssignments(document) {
				s.guess(f.File, a, fmt.Sprintf("write ${%s} here, and put the value into .env on the hosts, or into .sops.env", a.Name))
			}
		}
	}

	for _, secret := range slices.Sorted(maps.Keys(d.Inputs.Secrets)) {
		name := d.Inputs.Secrets[secret]
		if content := d.Read(name); !sops.IsEncrypted(content) {
			s.guess(name, compose.Assignment{Line: 1, Name: secret, Value: string(content)}, s.takeOut(name))
		}
	}
}

func (s *plainSearch) searchEnvFile(name string, content []byte) {
	parsed, err := sops.Parse(name, content)
	switch {
	case err == nil && sops.IsEnvFile(name) && s.project.Path != "":
		s.searchEncrypted(name, parsed.Entries)
		return
	case s.project.Decrypt && isEncrypted(name): // Check reports the error
		return
	}

	for _, a := range compose.Assignments(text.Decode(content)) {
		if !sops.HasCiphertext([]byte(a.Value)) {
			s.guess(name, a, s.takeOut(name))
		}
	}
}

// takeOut returns the remedy for a file.
func (s *plainSearch) takeOut(name string) string {
	const remove = "take the file out of git with `git rm --cached` and .gitignore"
	if s.project.Path == "" {
		return remove
	}
	return fmt.Sprintf(remove+", and list it in the annotation %s; or encrypt it as %s",
		schema.HostFilesAnnotation, path.Base(sops.EncryptedName(name)))
}

// searchEncrypted finds what sops has left readable.
func (s *plainSearch) searchEncrypted(name string, entries []sops.Entry) {
	for i, e := range entries {
		at := compose.Assignment{Line: e.Line, Name: e.Name}
		stem, isMarked := strings.CutSuffix(e.Name, "_unencrypted")

		switch {
		case isRestOfValue(entries, i):
			s.report(schema.Error, name, at, "this name looks like the rest of the value above, which sops has left readable; "+
				"write that value in one line with `sops edit`, and choose another one if it was committed; "+
				"if it is a name, add it to the Project's annotation %s", schema.PublicAnnotation)
		case e.IsComment || e.Sealed != nil || e.Text == "":
		case !isMarked:
			s.report(schema.Error, name, at, "the value of %.60q is not encrypted, because of a setting such as encrypted_regex; "+
				"decrypt the file, %s, and encrypt it again; %s", e.Name, runUpdate, s.ifPublic(e.Name))
		case compose.IsPassword(stem, e.Text):
			s.report(schema.Error, name, at, "%.60s looks like a password, and is not encrypted because of its name; "+
				"rename it with `sops edit`; %s", e.Name, s.ifPublic(e.Name))
		default:
			s.report(schema.Warning, name, at, "the value of %.60q is not encrypted, because of its name; rename it if it is secret", e.Name)
		}
	}
}

// guess reports a variable that looks like a password, if a commit can have its file.
func (s *plainSearch) guess(name string, a compose.Assignment, remedy string) {
	if s.git.committable[s.origins[name]] && compose.IsPassword(a.Name, a.Value) {
		s.report(schema.Error, name, a, "%.60s looks like a password, which git would keep in plain text; %s; "+
			"change it if it was pushed; %s", a.Name, remedy, s.ifPublic(a.Name))
	}
}

// ifPublic returns the line that ends a report, with the variables that are already listed.
func (s *plainSearch) ifPublic(name string) string {
	names := strings.Join(slices.Concat(s.project.Secrets.Public, []string{name}), ", ")
	return fmt.Sprintf("if it is no secret, give the Project the annotation %s: %q", schema.PublicAnnotation, names)
}

func (s *plainSearch) report(severity schema.Severity, name string, a compose.Assignment, format string, args ...any) {
	if s.reported[variable{name, a.Name}] || slices.Contains(s.project.Secrets.Public, a.Name) {
		return
	}
	s.reported[variable{name, a.Name}] = true

	d := schema.Diagnostic{
		Severity: severity, Advisory: severity == schema.Warning,
		File: schema.Printable(s.origins[name]), Line: a.Line, Column: 1, Width: 1, Message: schema.Printable(fmt.Sprintf(format, args...)),
	}
	if s.project.Path != "" {
		d.Object = "Project " + s.project.Meta.Name.String()
	}
	s.found = append(s.found, d)
}
