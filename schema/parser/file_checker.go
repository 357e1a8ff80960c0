package parser

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// fileChecker knows the files of a tree, and what Poplin ignores in them. It reports what is wrong with documents alone,
// and what has no effect.
type fileChecker struct {
	*reporter
	all            fileList
	reporting      []*parsedFile // with diagnostics
	kustomizing    []*parsedFile // with kustomizations
	filesByIgnored map[ignoredKey][]*parsedFile

	silent     map[string]bool   // patterns of foreign kinds without a warning
	policyMode schema.PolicyMode // as the Cluster has it
}

// newFileChecker returns a fileChecker without files. cluster is nil if the tree has no valid Cluster.
func newFileChecker(r *reporter, cluster *document) *fileChecker {
	c := &fileChecker{reporter: r, filesByIgnored: map[ignoredKey][]*parsedFile{}, silent: maps.Clone(silentKinds)}
	if cluster == nil {
		return c
	}

	c.policyMode = cluster.cluster.NetworkPolicy
	for _, pattern := range cluster.ignore {
		c.silent[pattern] = true
	}

	return c
}

// apply follows a change of the files, after which the tree has those in all.
func (c *fileChecker) apply(all []*parsedFile, changed change[*parsedFile]) {
	byPath := func(a, b *parsedFile) int { return strings.Compare(a.path, b.path) }

	c.all = all
	c.reporting = changed.filter(func(f *parsedFile) bool { return len(f.diagnostics) > 0 }).apply(c.reporting, byPath)
	c.kustomizing = changed.filter(func(f *parsedFile) bool { return len(f.kustomizations) > 0 }).apply(c.kustomizing, byPath)
	applyByKey(c.filesByIgnored, changed, (*parsedFile).ignoredKeys, byPath)
}

// reportFiles reports what is wrong with documents alone, and what has no effect.
func (c *fileChecker) reportFiles() {
	for _, f := range c.reporting {
		c.diagnostics = append(c.diagnostics, f.diagnostics...)
	}
	for key, files := range c.filesByIgnored {
		if key.foreign && c.silences(key) {
			continue
		}
		if key.reason == otherPolicy {
			for _, f := range slices.Compact(slices.Clone(files)) {
				c.diagnostics = append(c.diagnostics, f.ignored[key].each...)
			}
			continue
		}

		first := files[0].ignored[key].first
		first.Message = key.text(len(files))
		c.diagnostics = append(c.diagnostics, first)
	}
}

// silences reports whether ignoreKinds turns off the warning about a foreign kind. A restriction without
// effect is dangerous, so a policy must be named: a wildcard was written with other kinds in mind.
func (c *fileChecker) silences(key ignoredKey) bool {
	kind, _, _ := strings.Cut(key.name, ".")

	switch key.reason {
	case policiesAreOff:
		// By default, a policy is unread only because of ignoreKinds, or of an error that says so.
		isDefault := c.policyMode == ""
		return isDefault || c.acceptsUnenforced() || c.silent[kind] || c.silent[key.name]
	case otherPolicy, newerKind:
		return c.silent[key.name] || c.silent[kind] && kind != "NetworkPolicy"
	}

	return ignoredBy(c.silent, key.name)
}

// acceptsUnenforced reports whether ignoreKinds names NetworkPolicy.
func (c *fileChecker) acceptsUnenforced() bool {
	return c.silent["NetworkPolicy"] || c.silent[policyKind]
}

// unknownKinds returns the kinds of Poplin's group that this release does not know, and ignoreKinds does not name.
func (c *fileChecker) unknownKinds() []string {
	var out []string
	for key := range c.filesByIgnored {
		if key.reason == newerKind && !c.silences(key) {
			out = append(out, key.name)
		}
	}

	slices.Sort(out)
	return out
}

// unenforcedPolicies counts the policies that have the warning of a foreign kind.
func (c *fileChecker) unenforcedPolicies() (count int) {
	for key, files := range c.filesByIgnored {
		if key.reason == policiesAreOff && !c.silences(key) {
			count += len(files)
		}
	}

	return count
}

// unapplied returns the warnings for Config.Unapplied.
func (c *fileChecker) unapplied() []string {
	var out []string
	for _, f := range c.reporting {
		out = append(out, f.unapplied...)
	}

	slices.Sort(out)
	return out
}

// withSources returns the diagnostics to show, with their source lines unless these have passwords.
func (c *fileChecker) withSources(diagnostics schema.Diagnostics) schema.Diagnostics {
	list := diagnose.Limit(diagnostics)
	var decoded *parsedFile
	var content, hidden []byte

	for i := range list {
		d := &list[i]
		file := c.all.at(d.File)
		if file == nil || d.Line == 0 {
			continue
		}

		if decoded != file {
			decoded = file
			content = text.Decode(decoded.content)
			hidden = hideHashes(content)
		}

		if line := syntax.LineOf(content, d.Line); bytes.Equal(line, syntax.LineOf(hidden, d.Line)) && !hasInlineUsers(line) {
			d.Source, d.Skipped = diagnose.Excerpt(line, d.Column)
		} else {
			d.Message = string(schema.HideHashes([]byte(d.Message)))
			d.Path = string(schema.HideHashes([]byte(d.Path)))
		}
	}
	return list
}

// fileList has the files of a tree, sorted by path.
type fileList []*parsedFile

// at returns the file with a path, or nil.
func (l fileList) at(path string) *parsedFile {
	i, found := slices.BinarySearchFunc(l, path, func(f *parsedFile, path string) int { return strings.Compare(f.path, path) })
	if !found {
		return nil
	}
	return l[i]
}

// below returns the files of a directory of the tree and of all below it.
func (l fileList) below(dir string) []*parsedFile {
	return lists.Filter(l, func(f *parsedFile) bool { return dir == "." || strings.HasPrefix(f.path, dir+"/") })
}
