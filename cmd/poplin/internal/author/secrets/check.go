package secrets

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

const runUpdate = "run `poplin secrets`"

// Check returns what is wrong with the encrypted files below a directory without links. It needs no key.
// What hosts would refuse is an error. A surplus recipient is only a warning, so that it holds up no commit that removes a node.
func Check(dir string, documents *schema.Config, work *clone.WorkTree) schema.Diagnostics {
	if len(decrypting(documents)) == 0 {
		return nil
	}

	c := &checker{tree: openTree(dir, documents, work)}
	var err error
	if c.recipients, err = readRecipients(dir); err != nil {
		c.add(schema.Error, &file{name: recipientsFile}, 0, "%v", err)
		return c.found
	}
	if err := c.readRules(); err != nil {
		c.add(schema.Warning, &file{}, 0, "the recipients of encrypted files were not compared: %v", err)
	}

	for _, f := range c.files {
		if refusal, ok := errors.AsType[deploy.Error](f.err); ok {
			c.add(schema.Error, f, 0, "hosts cannot decrypt this file: %s; %s", refusal.What, refusal.Remedy)
		} else if f.err != nil {
			c.add(schema.Error, f, 0, "%v", f.err)
		} else {
			c.checkNodes(f)
			c.checkOthers(f)
		}
	}

	for _, name := range c.innerConfigs {
		c.add(schema.Warning, &file{name: name}, 0, "below this file, sops does not use the rules of `poplin secrets`; "+
			"move its rules to a %s beside the documents", sops.ConfigFile)
	}

	c.checkIgnored(work)
	return c.found
}

type checker struct {
	*tree
	recipients *recipients
	// wanted has the rules as Update would write them. It is nil without a .sops.yaml, which may be above the checkout of a host.
	wanted *config
	titles titles
	found  schema.Diagnostics
}

func (c *checker) add(severity schema.Severity, f *file, line int, format string, args ...any) {
	d := schema.Diagnostic{Severity: severity, File: schema.Printable(f.name), Line: line, Column: min(line, 1), Width: 1}
	d.Message = schema.Printable(fmt.Sprintf(format, args...))
	if f.project != nil {
		d.Object = "Project " + f.project.Meta.Name.String()
	}
	c.found = append(c.found, d)
}

func (c *checker) readRules() error {
	c.titles = titles{}
	c.titles.add(c.recipients)

	current, err := readConfig(c.dir)
	if err != nil || current.source == nil {
		return err
	}

	maps.Copy(c.titles, current.titles())
	c.wanted, err = current.rewrite(c.scopes(current), c.recipients)
	return err
}

func (c *checker) checkNodes(f *file) {
	missing := lists.Filter(f.nodes, func(node string) bool { return f.parsed.Keys[c.recipients.nodes[node]] == "" })
	if len(missing) > 0 {
		c.add(schema.Error, f, 0, "%s cannot read this file; %s", text.JoinFirst(missing, 5, ", "), runUpdate)
	}
}

// checkOthers compares the recipients apart from the file's nodes.
func (c *checker) checkOthers(f *file) {
	needed := lists.Map(f.nodes, func(node string) string { return c.recipients.nodes[node] })
	has := lists.Without(f.parsed.Recipients(), needed)

	var wanted []string
	if c.wanted != nil {
		var others int
		if wanted, others = c.wanted.ruleFor(f.name).recipients(); f.parsed.OtherKeys > others {
			c.add(schema.Warning, f, 0, "PGP or a key service can read this file, but is not in its rule; add it there, or %s", runUpdate)
		}
	} else {
		wanted = lists.Without(has, c.keysOfNodes(func(string) bool { return true }))
	}
	wanted = lists.Without(wanted, append(needed, c.keysOfNodes(func(node string) bool { return !c.hasNode(node) })...))

	if surplus := lists.Without(has, wanted); len(surplus) > 0 {
		c.add(schema.Warning, f, 0, "%s can still read this file; %s, and then change its passwords", c.titles.of(surplus), runUpdate)
	}
	if missing := lists.Without(wanted, has); len(missing) > 0 {
		c.add(schema.Warning, f, 0, "%s cannot read this file; %s", c.titles.of(missing), runUpdate)
	}
}

func (c *checker) keysOfNodes(matches func(node string) bool) (keys []string) {
	for node, key := range c.recipients.nodes {
		if matches(node) {
			keys = append(keys, key)
		}
	}
	return keys
}

// checkIgnored finds the files that a line such as *.env or secrets/ in .gitignore hides.
func (c *checker) checkIgnored(work *clone.WorkTree) {
	for _, ignored := range work.IgnoredNames() {
		isAbove := func(folder string) bool { return strings.HasPrefix(ignored, folder+"/") }
		if !slices.ContainsFunc(slices.Collect(maps.Keys(c.folders)), isAbove) {
			continue
		}

		for _, name := range lists.Filter(firstNames(c.dir, ignored), isEncrypted) {
			content, _ := sops.ReadFile(c.dir, name) // then it is none of sops
			if _, err := sops.Parse(name, content); err == nil {
				c.add(schema.Warning, &file{name: name}, 0, "git ignores this file, so hosts do not get it; run `git add --force` for it")
			}
		}
	}
}

// firstNames returns a path and some of those below it. An ignored directory may have a container's data.
func firstNames(dir, top string) (names []string) {
	const limit = 1000

	_ = fs.WalkDir(os.DirFS(dir), top, func(name string, _ fs.DirEntry, _ error) error {
		if names = append(names, name); len(names) == limit {
			return fs.SkipAll
		}
		return nil
	})
	return names
}

// titles says whose the keys are, as far as that is known.
type titles map[string]string

func (t titles) add(r *recipients) {
	for _, known := range r.all() {
		t[known.key] = known.title
	}
}

func (t titles) of(keys []string) string {
	names := lists.Map(keys, func(key string) string { return cmp.Or(t[key], "the key "+key) })
	return text.JoinFirst(slices.Sorted(slices.Values(names)), 5, ", ")
}
