package secrets

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// config is a .sops.yaml.
//
// The user's rules stay as they are: a node that was added to a wide one could read files that are not for it. Instead, rules
// of this package come first, and repeat the recipients of the user's rule that they hide. A comment marks each line that this
// package has written. Other lines in its rules are the user's, and stay too.
type config struct {
	path string
	// prefix is the directory of the documents, relative to that of the file.
	prefix string
	// source is the file as it was read, in UTF-8 and without CR. It is nil if there is none.
	source []byte

	document, list *yaml.Node
	rules          []*rule
}

// readConfig finds the file as sops does, but not above the clone.
func readConfig(dir string) (*config, error) {
	c := &config{path: filepath.Join(dir, sops.ConfigFile), prefix: "."}
	for above := dir; above != filepath.Dir(above); above = filepath.Dir(above) {
		if file := filepath.Join(above, sops.ConfigFile); durable.Exists(file) && (above == dir || isInClone(above)) {
			c.path = file
			c.prefix, _ = filepath.Rel(above, dir) // both are absolute
			break
		}
		if durable.Exists(filepath.Join(above, ".git")) {
			break
		}
	}

	content, err := os.ReadFile(c.path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, c.parse(nil)
	}

	if err == nil {
		c.source = text.Decode(content)
		err = c.parse(c.source)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", sops.ConfigFile, err)
	}

	for _, r := range lists.Filter(c.rules, (*rule).isManaged) {
		r.split()
	}
	return c, nil
}

func isInClone(dir string) bool {
	return durable.Exists(filepath.Join(dir, ".git")) || (dir != filepath.Dir(dir) && isInClone(filepath.Dir(dir)))
}

func (c *config) parse(content []byte) error {
	c.document = new(yaml.Node)
	if err := yaml.Unmarshal(content, c.document); err != nil {
		return err
	}
	if len(c.document.Content) == 0 { // it has at most comments
		return c.parse(slices.Concat(content, []byte("\ncreation_rules:\n")))
	}

	top := c.document.Content[0]
	if top.Kind != yaml.MappingNode {
		return errors.New("it must be a map with the key creation_rules")
	}

	if c.list = field(top, "creation_rules"); c.list.ShortTag() == "!!null" {
		c.list.Kind = yaml.SequenceNode
		c.list.Tag = ""
		c.list.Value = ""
	}
	if c.list.Kind != yaml.SequenceNode {
		return errors.New("creation_rules must be a list")
	}

	c.rules = nil
	for _, node := range c.list.Content {
		r := &rule{node: node}
		if err := node.Decode(&r.settings); err != nil {
			return err
		}
		c.rules = append(c.rules, r)
	}
	return nil
}

// pathOf returns the name that rules match for a path below the documents.
func (c *config) pathOf(name string) string { return path.Join(c.prefix, name) }

// ruleFor returns the rule that sops takes for a file, or nil.
func (c *config) ruleFor(name string) *rule {
	return lists.First(c.rules, func(r *rule) bool { return matches(r.PathRegex, c.pathOf(name)) })
}

// usersRuleFor is like ruleFor, but skips the rules of this package.
func (c *config) usersRuleFor(name string) *rule {
	return lists.First(c.rules, func(r *rule) bool { return !r.isManaged() && matches(r.PathRegex, c.pathOf(name)) })
}

// rewrite gives each scope its rule, and returns the result as sops will read it. c is then no longer of use.
func (c *config) rewrite(scopes []scope, r *recipients) (*config, error) {
	var first []*yaml.Node
	others := slices.Clone(c.rules)

	for _, s := range scopes {
		own := &yaml.Node{Kind: yaml.MappingNode}
		if i := slices.IndexFunc(others, func(r *rule) bool { return r.isManaged() && r.PathRegex == s.pattern }); i >= 0 {
			own = others[i].node
			others = slices.Delete(others, i, i+1)
		}

		if err := fill(own, s, r.with(s.nodes)); err != nil {
			return nil, fmt.Errorf("%s: %w", sops.ConfigFile, err)
		}
		first = append(first, own)
	}

	c.list.Style = 0
	c.list.Content = first
	for _, other := range others {
		if !other.isManaged() || removeMarked(other.node) {
			c.list.Content = append(c.list.Content, other.node)
		}
	}

	next := &config{path: c.path, prefix: c.prefix, source: c.source}
	content, err := encode(c.document)
	if err == nil {
		err = next.parse(content)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: the rules of Poplin cannot come first (%w); define anchors outside of the rules", sops.ConfigFile, err)
	}
	return next, nil
}

// titles returns what the marks say about keys, such as the name of a removed author.
func (c *config) titles() map[string]string {
	titles := map[string]string{}
	for _, r := range lists.Filter(c.rules, (*rule).isManaged) {
		for _, entry := range lookUp(r.node, "age").Content {
			if title, isMarked := strings.CutPrefix(entry.LineComment, mark); isMarked && title != isRepeated {
				titles[sops.Recipient(entry.Value)] = title
			}
		}
	}
	return titles
}
