// Package secrets keeps the recipients of encrypted files in step with the authors and the nodes. It decrypts nothing: the
// program sops does that, with the user's key.
//
// Three things follow from each other. The file .poplinrecipients has the keys of authors and nodes. With the Projects, that gives
// the rules in .sops.yaml, and those give the recipients of each file. Update makes it so, and Check reports where it is not.
package secrets

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// tree is a directory of documents, as far as its Projects decrypt files. All paths are relative to it, and have no links.
type tree struct {
	dir    string
	config *schema.Config

	folders map[string][]string // the nodes that get all files of a Project's directory
	files   []*file
	// innerConfigs are the files of sops's rules in those directories.
	innerConfigs []string
}

// file is an encrypted file, which several Projects may have.
type file struct {
	name    string
	project *schema.Project // the first one
	nodes   []string

	content []byte
	parsed  *sops.File
	err     error // why hosts refuse it; then parsed may be nil
}

func decrypting(config *schema.Config) []*schema.Project {
	return lists.Filter(config.Projects, func(p *schema.Project) bool { return p.Decrypt })
}

// openTree skips a Project whose directory cannot be listed, which compose.CheckProjects reports.
func openTree(dir string, config *schema.Config, work *clone.WorkTree) *tree {
	t := &tree{dir: dir, config: config, folders: map[string][]string{}}

	for _, p := range decrypting(config) {
		if folder, err := work.Resolve(p.Path); err == nil {
			t.folders[folder] = lists.Union(t.folders[folder], p.Nodes)
		}

		origins, _ := deploy.Origins(work, p.Path)
		names := slices.Sorted(maps.Keys(origins))
		for _, name := range lists.Filter(names, isEncrypted) {
			origin, err := work.Resolve(origins[name])
			if err != nil {
				origin = origins[name]
			}
			t.addFile(p, origin, name, sops.CheckName(name, names))
		}

		for _, name := range lists.Filter(names, func(name string) bool { return path.Base(name) == sops.ConfigFile }) {
			t.innerConfigs = lists.AppendNew(t.innerConfigs, origins[name])
		}
	}

	for inner := range t.folders {
		for outer, nodes := range t.folders {
			if strings.HasPrefix(inner, outer+"/") {
				t.folders[inner] = lists.Union(t.folders[inner], nodes)
			}
		}
	}
	return t
}

func isEncrypted(name string) bool { return sops.PlainName(name) != "" }

// addFile adds a file that has another name, onHost, in a Project. nameErr is what is wrong with that name.
func (t *tree) addFile(p *schema.Project, name, onHost string, nameErr error) {
	f := lists.First(t.files, func(f *file) bool { return f.name == name })
	if f == nil {
		f = &file{name: name, project: p}
		f.content, f.err = sops.ReadFile(t.dir, name)
		t.files = append(t.files, f)
	}

	f.nodes = lists.Union(f.nodes, p.Nodes)
	if f.err == nil {
		f.parsed, f.err = sops.Parse(onHost, f.content)
	}
	if nameErr != nil {
		f.err = nameErr
	}
}

// nodes returns those that run a Project that decrypts files.
func (t *tree) nodes() (names []string) {
	for _, p := range decrypting(t.config) {
		names = lists.Union(names, p.Nodes)
	}
	return names
}

// hasNode is false for a node that was removed.
func (t *tree) hasNode(name string) bool {
	return t.config.Node(name) != nil || slices.Contains(t.nodes(), name)
}

// scope is a set of files that get one rule.
type scope struct {
	pattern string
	nodes   []string
	base    *rule // the user's rule that would apply otherwise, or nil
}

// scopes returns one for each directory of a Project, so that new files have a rule, and one for each file that differs from its
// directory. The narrowest comes first, because sops takes the first rule that matches.
func (t *tree) scopes(c *config) []scope {
	var ofFolders, ofFiles []scope
	for _, folder := range slices.Backward(slices.Sorted(maps.Keys(t.folders))) {
		pattern := "^" + regexp.QuoteMeta(c.pathOf(folder)) + `/.*\.sops`
		ofFolders = append(ofFolders, scope{pattern, t.folders[folder], c.usersRuleFor(path.Join(folder, ".sops.env"))})
	}

	for _, f := range t.files {
		own := scope{"^" + regexp.QuoteMeta(c.pathOf(f.name)) + "$", f.nodes, c.usersRuleFor(f.name)}
		folder := lists.First(ofFolders, func(s scope) bool { return matches(s.pattern, c.pathOf(f.name)) })

		if folder.pattern == "" || folder.base != own.base || !slices.Equal(folder.nodes, own.nodes) {
			ofFiles = append(ofFiles, own)
		}
	}
	return append(ofFiles, ofFolders...)
}

// matches is false for an invalid pattern, which sops reports.
func matches(pattern, name string) bool {
	isMatch, _ := regexp.MatchString(pattern, name)
	return isMatch
}
