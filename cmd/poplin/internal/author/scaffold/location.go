package scaffold

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/secrets"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/text"
)

// location is where the user has a compose project.
type location struct {
	dir   string // absolute, without links
	files []string
	// inTree is dir relative to the documents, or "" if it is outside of them.
	inTree string
}

// isInPlace reports whether a Project can have that directory as its path.
func (l location) isInPlace() bool { return l.inTree != "" && l.inTree != "." }

// isInRepository reports whether a commit of the documents can have the user's own files.
func (l location) isInRepository() bool { return l.inTree != "" }

// namesInRepository returns the regular files in the directory, or none if it is outside of the documents.
func (l location) namesInRepository() (names []string) {
	entries, _ := os.ReadDir(l.dir) // the compose files were read from it
	for _, entry := range entries {
		if l.isInRepository() && entry.Type().IsRegular() {
			names = append(names, entry.Name())
		}
	}
	return names
}

func (l location) has(name string) bool {
	return durable.HasEntry(filepath.Join(l.dir, name))
}

func (w *siteWriter) locate(ctx context.Context) (l location, err error) {
	info, err := os.Stat(w.Compose)
	if err != nil {
		return l, fmt.Errorf("--compose: %w", err)
	}

	l.dir = w.Compose
	if !info.IsDir() {
		l.dir = filepath.Dir(w.Compose)
	}

	defaults := deploy.DefaultFiles(l.has)
	switch l.files = defaults; {
	case !info.IsDir():
		l.files = []string{info.Name()}
	case len(defaults) == 0:
		return l, fmt.Errorf("--compose: %s has no compose.yaml or docker-compose.yml; name the file", w.Compose)
	case len(defaults) == 2 && isIgnored(ctx, l.dir, defaults[1]): // people keep passwords there
		l.files = defaults[:1]
	}
	if len(defaults) == 2 && slices.Equal(l.files, defaults[:1]) {
		w.note("Warning: hosts do not use %s. They would if --compose named the directory, and git did not ignore the file", defaults[1])
	}

	l.inTree = w.relative(l.dir)
	l.dir, err = realPath(l.dir)
	return l, err
}

// relative returns the path below the documents to which a name leads, or "".
func (w *siteWriter) relative(name string) string {
	root, rootErr := realPath(w.Dir)
	name, err := realPath(name)
	if relative, _ := filepath.Rel(root, name); cmp.Or(rootErr, err) == nil && filepath.IsLocal(relative) {
		return relative
	}
	return ""
}

func realPath(name string) (string, error) {
	name, err := filepath.Abs(name)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(name)
}

// isIgnored reports whether git ignores a file, also in a repository without commits.
func isIgnored(ctx context.Context, dir, name string) bool {
	_, err := clone.Git(ctx, dir, "check-ignore", "-q", "./"+name)
	return err == nil
}

// lists reports whether git ls-files lists a path. Outside of a repository it does not.
func (l location) lists(ctx context.Context, name string, flags ...string) bool {
	out, _ := clone.Git(ctx, l.dir, slices.Concat([]string{"ls-files"}, flags, []string{"--", ":(literal)" + name})...)
	return out != ""
}

// keepSecrets keeps passwords out of commits, and says how they get to the host.
func (w *siteWriter) keepSecrets(ctx context.Context, l location, data []string) error {
	if w.Encrypt != nil {
		if err := secrets.FindProgram(); err != nil {
			return err
		}
		w.project.Decrypt = true
	}

	isOffered := false
	private := slices.Concat(w.outline.EnvFiles, w.outline.Secrets, w.mounted)

	for _, name := range private {
		if l.isInRepository() && l.lists(ctx, name) {
			if !w.checkTracked(l, name) {
				w.note("Warning: git tracks %s, so it should have no passwords", filepath.Join(w.Dir, l.inTree, name))
			}
			if l.isInPlace() {
				continue
			}
		}

		w.ignored = append(w.ignored, path.Join(w.project.Path, name))
		file := filepath.Join(l.dir, name)

		switch {
		case name == ".env" && w.dotEnvFile != "":
			file = w.dotEnvFile
		case !l.has(name):
			continue
		}
		if target := w.relative(file); target != "" {
			w.ignored = append(w.ignored, target)
		}

		encrypted := path.Join(w.project.Path, cmp.Or(w.outline.Decrypted[name], sops.EncryptedName(name)))
		switch isPresent := (location{dir: w.Dir}).has(encrypted); {
		case w.project.Decrypt && isPresent:
			w.note("Hosts get %s from %s. To change it, run `sops edit` for that file.", name, filepath.Join(w.Dir, encrypted))
		case w.Encrypt != nil:
			w.toEncrypt[encrypted] = file
		default:
			w.hostFiles = append(w.hostFiles, name)
			w.noteCopy(name, file)
			isOffered = true
		}
	}

	if isOffered {
		w.instruct("Or repeat this command with --encrypt: then git has the passwords, encrypted, and hosts get them from there.")
	}
	w.ignoreOtherEnvFiles(ctx, l, slices.Concat(private, data))
	return nil
}

// noteCopy says how a file of this machine gets to the host.
func (w *siteWriter) noteCopy(name, file string) {
	onHost := path.Join(deploy.ProjectsDir, w.project.NameOnHost(), name)
	create := makeOnHost(path.Dir(onHost)) + text.Command(" && umask 077 && dd of=%s conv=excl status=none", onHost)

	w.instruct("%s stays out of git. Copy it to the host before you push:", name)
	w.instruct("  %s", text.Command("cat %s | ", file)+w.sshCommand(create))
	if slices.Contains(w.outline.Secrets, name) || slices.Contains(w.mounted, name) {
		w.instruct("  If its container does not run as root, give the copy to that user with chown.")
	}
}

// sshCommand returns the line with which the user runs a script as root on the project's node.
func (w *siteWriter) sshCommand(script string) string {
	destination := w.Login
	if destination == "" || len(w.config.Nodes) != 1 {
		login := strings.TrimPrefix(cmp.Or(w.Login, "root@"), "ssh://")
		destination = login[:strings.LastIndex(login, "@")+1] + cmp.Or(w.project.Nodes...)
	}

	if w.Sudo {
		script = text.Command("sudo sh -c %s", script)
	}
	return text.Command("ssh %s %s", destination, script)
}
