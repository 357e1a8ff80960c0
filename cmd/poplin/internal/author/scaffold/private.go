package scaffold

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	deployer "github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/secrets"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// This file finds the passwords that are in other files than the compose files.

// privateKey matches a key in PEM that is a part of the file itself, unlike one that a program quotes.
var privateKey = text.Pattern(`(?m)^-----BEGIN [A-Z ]*PRIVATE KEY-----`)

// readPlain returns the text of a file. It is empty for one that is missing, encrypted, or too large for settings.
func readPlain(file string) string {
	const limit = 1 << 20

	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() || info.Size() > limit {
		return ""
	}
	if content, _ := os.ReadFile(file); !sops.IsEncrypted(content) {
		return string(text.Decode(content))
	}
	return ""
}

// passwordsIn returns the variables of an env file that have passwords.
func passwordsIn(content string) []deployer.Assignment {
	return lists.Filter(deployer.Assignments([]byte(content)), func(a deployer.Assignment) bool {
		return deployer.IsPassword(a.Name, a.Value)
	})
}

// passwordNames returns the names of the passwords in an env file, except for those that the Project calls public.
func (w *siteWriter) passwordNames(file string) []string {
	names := lists.Map(passwordsIn(readPlain(file)), func(a deployer.Assignment) string { return a.Name })
	return lists.Without(names, w.project.Secrets.Public)
}

var (
	// Settings have many fields named key or token, so only these names count there.
	secretSetting = text.Pattern(`(?i)(password|passwd|secret|secret_?key)$`)
	// reference matches the values with which settings refer to others, and the start of a list or a map.
	reference = text.Pattern(`^[!%<{\[|>*&#]|\(`)
)

// hasSecret reports whether a file has a private key, or is an env file or a file of settings with a password.
func hasSecret(name, content string) bool {
	switch {
	case privateKey().MatchString(content):
		return true
	case secrets.IsEnvName(name):
		return len(passwordsIn(content)) > 0
	}

	return compose.IsSettingsName(name) && !codeName().MatchString(name) &&
		slices.ContainsFunc(passwordsIn(content), func(a deployer.Assignment) bool {
			return secretSetting().MatchString(a.Name) && !reference().MatchString(a.Value)
		})
}

// mountedSecrets returns the mounted files, other than data, that have a secret or repeat a password of the .env.
// A Project that may run already keeps those that git has.
func (w *siteWriter) mountedSecrets(ctx context.Context, l location, data []string) (found []string) {
	known := lists.Filter(passwordsIn(string(w.dotEnv)), func(a deployer.Assignment) bool { return isDistinctive(a.Value) })
	isKnown := func(content string) bool {
		return slices.ContainsFunc(known, func(a deployer.Assignment) bool { return strings.Contains(content, unescape(a.Value)) })
	}

	var names []string
	for _, mount := range lists.Without(slices.Concat(w.outline.Writable, w.outline.ReadOnly), []string{"."}) {
		for _, below := range filesBelow(filepath.Join(l.dir, mount)) { // for a file, that is "."
			names = lists.AppendNew(names, path.Join(mount, below))
		}
	}

	for _, name := range lists.Without(names, slices.Concat(w.outline.EnvFiles, w.outline.Secrets, w.outline.Read)) {
		if slices.ContainsFunc(data, func(dir string) bool { return isAtOrBelow(name, dir) }) {
			continue
		}

		content := readPlain(filepath.Join(l.dir, name))
		isSecret := hasSecret(name, content) || (isKnown(content) && !codeName().MatchString(name))
		if isSecret && (w.projectAt(l) == nil || !l.lists(ctx, name)) {
			found = append(found, name)
		}
	}

	slices.Sort(found)
	return found
}

// checkTracked refuses a file that git tracks, if it has passwords. It reports whether it has done so.
func (w *siteWriter) checkTracked(l location, name string) bool {
	file := filepath.Join(w.Dir, l.inTree, name)
	what := strings.Join(w.passwordNames(file), ", ")

	// The whole file may be the password, as in db_password.txt.
	stem := strings.TrimSuffix(path.Base(name), path.Ext(name))
	isWhole := slices.Contains(w.outline.Secrets, name) && w.projectAt(l) == nil && deployer.IsPassword(stem, readPlain(file))
	if what == "" && (isWhole || slices.Contains(w.mounted, name)) {
		what = "a password or a private key"
	}

	if what != "" {
		w.need("git tracks %s, which has %s; run `%s`, and change the passwords that were pushed",
			file, what, text.Command("git rm --cached %s", file))
	}
	return what != ""
}

// ignoreOtherEnvFiles has git ignore the env files with passwords in the project's directory, other than those that hosts need.
func (w *siteWriter) ignoreOtherEnvFiles(ctx context.Context, l location, needed []string) {
	names := l.namesInRepository()
	if l.isInPlace() {
		names = lists.AppendNew(names, l.git(ctx, ".", "ls-files", "-z", "--cached", "--others", "--exclude-standard")...)
	}

	for _, name := range lists.Filter(names, secrets.IsEnvName) {
		switch {
		case slices.ContainsFunc(needed, func(other string) bool { return isAtOrBelow(name, other) }):
		case len(w.passwordNames(filepath.Join(l.dir, name))) == 0:
		case !l.lists(ctx, name) || !w.checkTracked(l, name):
			w.ignored = append(w.ignored, path.Join(l.inTree, name))
			w.note("%s has passwords, so git ignores it, and hosts do not get it.", filepath.Join(w.Dir, l.inTree, name))
		}
	}
}
