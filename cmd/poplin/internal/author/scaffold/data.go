package scaffold

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

var (
	// databaseFile matches the file of a database. If the file marks a database's directory, the group is that directory.
	databaseFile = text.Pattern(`\.(db|sqlite3?|rdb|aof)(-wal|-shm|-journal)?$|^(.+)/(PG_VERSION|ibdata1|WiredTiger)$`)
	// dataDirectory matches the names of directories whose files are data, even if their names are usual for settings.
	dataDirectory = text.Pattern(`(?i)data|storage|uploads|^db$`)
	// settingsDirectory matches conf and conf.d. Many images keep their data in a directory named config.
	settingsDirectory = text.Pattern(`^conf$|\.d$`)
	codeName          = text.Pattern(`\.(sh|py|[jt]sx?|vue|php|rb|go|rs|java|cs|html?|css|template)$`)
)

// keepData has git ignore what containers write. It returns those paths, relative to the project.
func (w *siteWriter) keepData(ctx context.Context, l location) (data []string) {
	for _, name := range w.outline.Writable {
		switch {
		case slices.Contains(w.outline.EnvFiles, name) || slices.Contains(w.outline.Secrets, name):
		case w.isData(ctx, l, name):
			data = lists.AppendNew(data, name)
		case l.isInRepository():
			data = lists.AppendNew(data, l.databasesBelow(ctx, name)...)
		}
	}

	for _, name := range data {
		w.ignored = append(w.ignored, path.Join(w.project.Path, name))
		if target := w.relative(filepath.Join(l.dir, name)); target != "" {
			w.ignored = append(w.ignored, target)
		}
		if !l.isInRepository() {
			continue
		}

		w.ignored = append(w.ignored, path.Join(l.inTree, name))
		if hasContent(l.git(ctx, name, "ls-files", "-z")) {
			file := filepath.Join(w.Dir, l.inTree, name)
			w.need("a container writes %s, and git tracks it; run `%s`. If it is no data, make the mount read-only (:ro)",
				file, text.Command("git rm -r --cached %s", file))
		}
	}
	return data
}

// isData judges a writable mount. People often leave out :ro for settings and code, which hosts must get from git.
func (w *siteWriter) isData(ctx context.Context, l location, name string) bool {
	isInside := func(other string) bool { return isAtOrBelow(other, name) }

	// A web server often reads the data that another service writes, and many programs keep their settings among their data.
	inputs := slices.DeleteFunc(slices.Clone(w.outline.ReadOnly), func(other string) bool {
		return other == name || (dataDirectory().MatchString(path.Base(name)) && isInside(other))
	})

	switch {
	case name == "." || slices.ContainsFunc(slices.Concat(w.outline.Read, w.outline.Builds, inputs), isInside):
		return false
	case l.isInRepository() && hasContent(l.git(ctx, name, "ls-tree", "-rz", "--name-only", "HEAD")):
		return false
	}

	info, err := os.Stat(filepath.Join(l.dir, name))
	switch {
	case err != nil || !info.IsDir():
		return !isSourceName(name)
	case dataDirectory().MatchString(path.Base(name)):
		return true
	case settingsDirectory().MatchString(path.Base(name)) || l.has(path.Join(name, "index.html")):
		return false
	}

	files := filesBelow(filepath.Join(l.dir, name))
	isBuilt := slices.ContainsFunc(slices.Concat(w.outline.Builds, inputs), func(dir string) bool { return isAtOrBelow(name, dir) })
	if isBuilt && slices.ContainsFunc(files, codeName().MatchString) {
		return false
	}
	return len(files) == 0 || len(lists.Filter(files, compose.IsSettingsName)) < len(files)
}

func isSourceName(name string) bool {
	return compose.IsSettingsName(name) || codeName().MatchString(name)
}

func isAtOrBelow(name, dir string) bool { return dir == "." || strings.HasPrefix(name+"/", dir+"/") }

func isBelowAny(name string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return isAtOrBelow(name, dir) })
}

// filesBelow returns the first files of a directory, and the directories that cannot be read.
func filesBelow(dir string) (names []string) {
	const limit = 1000

	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || (!entry.IsDir() && !isPlaceholder(name)) {
			names = append(names, name)
		}
		if len(names) >= limit {
			return fs.SkipAll
		}
		return nil
	})
	return names
}

func isPlaceholder(name string) bool {
	return slices.Contains([]string{".gitkeep", ".keep", ".gitignore", ".DS_Store"}, path.Base(name))
}

func hasContent(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return !isPlaceholder(name) })
}

// git returns the paths that a command lists below a path. Outside of a repository there are none.
func (l location) git(ctx context.Context, name string, args ...string) []string {
	out, _ := clone.Git(ctx, l.dir, slices.Concat([]string{"--literal-pathspecs"}, args, []string{"--", name})...)
	return strings.FieldsFunc(out, func(r rune) bool { return r == 0 })
}

// databasesBelow returns the databases among settings or code that the next commit would add.
func (l location) databasesBelow(ctx context.Context, dir string) (names []string) {
	committed := l.git(ctx, dir, "ls-tree", "-rz", "--name-only", "HEAD")

	for _, name := range l.git(ctx, dir, "ls-files", "-z", "--cached", "--others", "--exclude-standard") {
		switch match := databaseFile().FindStringSubmatch(name); {
		case match == nil || slices.Contains(committed, name):
		case match[3] != "":
			names = append(names, match[3])
		default:
			names = append(names, name)
		}
	}
	return names
}

// noteData says how the data of this machine gets to the host.
func (w *siteWriter) noteData(l location, data []string) {
	if len(data) == 0 || w.former != nil {
		return
	}
	w.note("Git ignores what containers write: %s. If one is no data, mount it with :ro, and take it out of .gitignore.",
		strings.Join(data, ", "))

	var files, directories []string
	for _, name := range data {
		if info, err := os.Stat(filepath.Join(l.dir, name)); err == nil && info.IsDir() {
			directories = append(directories, name)
		} else if err == nil {
			files = append(files, name)
		}
	}

	// Docker would mount a new directory in place of a missing file.
	for _, name := range w.outline.ReadOnly {
		info, err := os.Stat(filepath.Join(l.dir, name))
		if err == nil && !info.IsDir() && isBelowAny(name, directories) {
			w.hostFiles = lists.AppendNew(w.hostFiles, name)
			w.instruct("The host needs %s, which is among the data.", name)
		}
	}
	if len(files) > 0 {
		w.hostFiles = append(w.hostFiles, files...)
		w.instruct("The host needs the files among the data. Stop the project here, and copy them before you push:")
		w.instruct("  %s", w.tarCommand(l, files))
	}
	if len(directories) > 0 {
		w.instruct("The host starts with empty directories. To take your data along, stop the project here, and run this before you push:")
		w.instruct("  %s", w.tarCommand(l, directories))
	}
}

// tarCommand returns a line that copies some paths to the host with their owners, unless the host has one of them.
func (w *siteWriter) tarCommand(l location, names []string) string {
	onHost := path.Join(deploy.ProjectsDir, w.project.NameOnHost())
	flags := "-cf"
	if slices.ContainsFunc(names, (&Change{Dir: l.dir}).isLink) {
		flags = "-chf"
	}

	pack := text.Command("tar -C %s %s - --", l.dir, flags)
	if !canRead(os.DirFS(l.dir), names) {
		pack = "sudo " + pack
	}
	unpack := makeOnHost(onHost) + text.Command(" && cd %s", onHost)

	for _, name := range names {
		pack += text.Command(" %s", name)
		unpack += text.Command(" && test ! -e %s", name)
	}

	unpack += " && tar --numeric-owner -xf - || { echo Not copied: the host has it already, or tar has failed; false; }"
	return pack + " | " + w.sshCommand(unpack)
}

// makeOnHost returns the command that makes a directory of a project. On a new host, it keeps other users out of all projects.
func makeOnHost(dir string) string {
	return text.Command("mkdir -pm750 %s && mkdir -p %s", deploy.ProjectsDir, dir)
}

// canRead reports whether this user may read the first files below some paths. A database gives its files to a user of its own.
func canRead(tree fs.FS, names []string) bool {
	const limit = 1000

	isReadable, count := true, 0
	for _, name := range names {
		_ = fs.WalkDir(tree, name, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() {
				var f fs.File
				if f, err = tree.Open(name); err == nil {
					f.Close()
				}
			}

			isReadable = isReadable && !errors.Is(err, fs.ErrPermission)
			if count++; count > limit || !isReadable {
				return fs.SkipAll
			}
			return nil
		})
		count = 0
	}
	return isReadable
}
