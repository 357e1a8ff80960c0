package compose

import (
	"context"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// maxSettings is the number of entries above which a directory counts as data or as source code.
const maxSettings = 100

var (
	// settingsName matches the paths of settings. Formats that also hold data or code need a telling name.
	settingsName = text.Pattern(`(?i)\.(ya?ml|toml|ini|conf|cnf|cfg|hcl|properties)$|Caddyfile$|` +
		`(conf|settings).*\.(json|xml|php|py|js)$`)
	// envName matches .env, db.env and .env.production.
	envName = text.Pattern(`\.env(\.\w+)?$`)
)

// IsSettingsName reports whether a path is usual for a file of settings.
func IsSettingsName(name string) bool { return settingsName().MatchString(name) }

// bindMount is a mount of a path in the Project's directory.
type bindMount struct {
	mount
	entry reference
	name  string // relative to the Project's path
}

// IgnoredFiles returns the mounted files that a Project below a directory must list in schema.HostFilesAnnotation.
func IgnoredFiles(ctx context.Context, dir string, p *schema.Project) []string {
	c := newProjectChecker(p, clone.OpenWorkTree(ctx, dir))
	c.check(dir)
	c.checkIgnoredMounts(ctx, dir)
	return slices.Compact(slices.Sorted(slices.Values(c.ignoredFiles)))
}

// checkIgnoredMounts finds mounted settings that hosts do not get. Docker mounts an empty directory in place of a missing path.
// It only warns of a file that may be optional, data, or the work of a container.
func (c *projectChecker) checkIgnoredMounts(ctx context.Context, treeDir string) {
	if c.found.Errors() > 0 {
		return
	}

	dir := path.Join(treeDir, c.project.Path)
	mounts := c.bindMounts()

	for _, m := range mounts {
		isWritten := slices.ContainsFunc(mounts, func(other bindMount) bool {
			return !other.readOnly && strings.HasPrefix(m.name+"/", other.name+"/")
		})

		// A repository that ignores the whole project is not the one from which hosts fetch.
		ignored := c.firstIgnored(ctx, slices.DeleteFunc(m.settings(os.DirFS(dir), isWritten), c.isPrivate))
		if ignored == "" || c.firstIgnored(ctx, []string{c.model.Files[0].File}) != "" {
			continue
		}

		mayBeGenerated := slices.ContainsFunc(mounts, func(other bindMount) bool {
			return !other.readOnly && strings.HasPrefix(m.name, other.name+"/")
		})
		if ignored == m.name && !mayBeGenerated && (!isWritten || IsSettingsName(m.name)) {
			c.ignoredFiles = append(c.ignoredFiles, ignored)
			c.refuse(c.place(m.entry.File, m.entry.Node), "git ignores %s, so hosts mount an empty directory in its place; "+
				"commit it, or add %s to the Project's annotation %s, and copy it to the host",
				path.Join(c.project.Path, ignored), ignored, schema.HostFilesAnnotation)
			continue
		}

		effect := "hosts mount an empty directory in its place"
		if ignored != m.name {
			effect = "hosts mount " + m.source + " without it"
		}

		at := c.place(m.entry.File, m.entry.Node)
		at.Advisory = true // the host may have its own copy
		c.warn(at, "git ignores %s, so %s; commit it, or copy it to %s on the host before you push",
			path.Join(c.project.Path, ignored), effect, path.Join("/srv/poplin", c.project.NameOnHost(), ignored))
	}
}

// bindMounts returns those of the enabled services. It leaves out the whole directory, which has more than a container needs.
func (c *projectChecker) bindMounts() (mounts []bindMount) {
	for _, s := range c.services {
		for _, entry := range s.paths["volumes"] {
			m := parseMount(entry.Value)
			name, isInside := m.inCheckout(entry.Dir)

			if isInside && c.isEnabled(s) && !path.IsAbs(m.source) && name != "." && !strings.Contains(name, "$") {
				mounts = append(mounts, bindMount{mount: m, entry: entry, name: name})
			}
		}
	}
	return mounts
}

// isPrivate reports whether a file is an env file, a secret, decrypted or a file of the host. Those are meant to stay out of git.
func (c *projectChecker) isPrivate(name string) bool {
	return envName().MatchString(name) || slices.Contains(c.secrets, name) || c.decrypted[name] != "" ||
		slices.ContainsFunc(c.project.Secrets.HostFiles, func(listed string) bool { return strings.HasPrefix(name+"/", listed+"/") })
}

// settings returns the mounted file, or the settings in the mounted directory.
// A directory that a container may write counts as data, unless it has nothing but settings.
func (m bindMount) settings(tree fs.FS, isWritten bool) []string {
	// A fresh clone lacks an ignored file, so there only its name tells.
	info, err := fs.Stat(tree, m.name)
	if (err == nil && info.Mode().IsRegular()) || (err != nil && settingsName().MatchString(m.name)) {
		return []string{m.name}
	}

	var found []string
	entries := 0
	isData := false

	_ = fs.WalkDir(tree, m.name, func(name string, entry fs.DirEntry, err error) error {
		entries++

		switch {
		case err != nil || entries > maxSettings:
			isData = true
			return fs.SkipAll
		case entry.IsDir() || strings.HasPrefix(entry.Name(), "."):
		case settingsName().MatchString(name) || (!isWritten && strings.HasPrefix(m.target, "/etc/")):
			found = append(found, name)
		case isWritten:
			isData = true
		}
		return nil
	})

	if isData {
		return nil
	}
	return found
}

// firstIgnored returns the first of some files that git ignores, or "".
func (c *projectChecker) firstIgnored(ctx context.Context, names []string) string {
	var targets []string
	for _, name := range names {
		name = path.Join(c.project.Path, name)
		if target, err := c.work.Resolve(name); err == nil {
			name = target
		}
		targets = append(targets, name)
	}

	ignored := c.work.Ignored(ctx, targets)
	if i := slices.IndexFunc(targets, func(name string) bool { return ignored[name] }); i >= 0 {
		return names[i]
	}
	return ""
}
