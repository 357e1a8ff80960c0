package parser

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/text"
)

// checker checks the documents of one tree together and builds the Config.
type checker struct {
	files       []*parsedFile // sorted by path
	config      *schema.Config
	diagnostics schema.Diagnostics
	texts       map[*parsedFile][]*syntax.Node // of files that were read again for diagnostics

	cluster  *document
	silent   map[string]bool     // patterns of foreign kinds without a warning
	daemon   map[frontend]string // see daemonPorts
	reserved map[frontend]string // see reservedFrontends
	// The valid documents of each kind, sorted by name.
	nodes, subnets, pods, services, slices []*document
	policies, namespaces                   []*document
	standalone                             []*document
	hasRepeats                             bool // distinct has left out documents that repeat others
	index
	routing
	selecting []*document        // documents with a nodeSelector
	selected  map[*document]bool // the pods that selectNodes created for them

	assigned bool                               // assignNumbers has changed some numbers
	entries  int                                // of all services, see countEntries
	warnings map[schema.Name]schema.Diagnostics // of serviceRules
}

// check builds the Config and runs all rules.
func (c *checker) check() {
	c.collect()
	for _, list := range []*[]*document{&c.nodes, &c.subnets, &c.pods, &c.services, &c.slices, &c.policies, &c.namespaces} {
		*list = c.distinct(*list)
	}
	c.standalone = c.distinct(c.standalone)
	if c.cluster == nil {
		return
	}
	all := changes{
		added(c.nodes), added(c.subnets), added(c.pods), added(c.services), added(c.slices),
		added(c.policies), added(c.namespaces), added(c.ingresses),
	}
	c.policies, c.namespaces, c.ingresses = nil, nil, nil
	c.nodes, c.subnets, c.pods, c.services, c.slices = nil, nil, nil, nil, nil
	c.apply(&all)
	c.pods = c.distinct(c.pods) // a pod of a nodeSelector can have the name of another one
	c.checkNodes()
	c.rules(c.services, c.concerned(changes{services: all.services, slices: all.slices}))
}

// checkNodes runs the rules about Nodes and Subnets alone.
func (c *checker) checkNodes() {
	c.subnetRules()
	c.nodeRules()
	c.meshRules()
}

// rules runs the rules across documents: those about frontends for some
// services, those about endpoints for services of some names. Rules about
// conflicts always run. Rules about missing documents run only if there are no
// errors: the document may be in a file that has one.
func (c *checker) rules(services []*document, names []schema.Name) {
	c.frontendRules(services)
	c.staticAddressRules()
	c.endpointsRules(names)
	c.enforcementRule()
	c.config.UnknownKinds = c.unknownKinds()
	c.config.Unapplied = c.unapplied()
	c.serviceBlockRule()
	c.secretRules()
	if c.diagnostics.Errors() > 0 {
		return
	}
	c.rosterRules()
	c.nodeKeyRules()
	c.policyNodeRule()
	c.subnetChoiceRules()
	if c.diagnostics.Errors() > 0 {
		return
	}
	c.clientRules()
	c.capacityRules()
	c.lengthRule()
	c.hostPortRules()
	c.serviceRules(names)
	c.siteRules()
	c.environmentRule()
	c.entriesRule()
	c.routeRules()
	c.proxyRules()
	c.routeClientRules()
	c.standaloneRules()
	c.unsafeRules()
}

func (c *checker) refuse(doc *document, at syntax.Pointer, format string, args ...any) {
	c.report(schema.Error, doc, conform.Finding{At: at, Message: fmt.Sprintf(format, args...)})
}

func (c *checker) warn(doc *document, at syntax.Pointer, format string, args ...any) {
	c.report(schema.Warning, doc, conform.Finding{At: at, Message: fmt.Sprintf(format, args...)})
}

// report adds a diagnostic about a document. It reads the file again to find
// the place, which it remembers: keeping the nodes of all files would take far
// more memory than the documents.
func (c *checker) report(s schema.Severity, doc *document, x conform.Finding) {
	l, ok := doc.located[x.At]
	if !ok {
		l = locate(c.read(doc), doc.object(), x)
		if doc.located == nil {
			doc.located = map[syntax.Pointer]located{}
		}
		doc.located[x.At] = l
	}
	c.diagnostics = append(c.diagnostics, doc.file.diagnostic(s, l, x.Message))
}

// read reads the text of a document again.
func (c *checker) read(doc *document) *syntax.Node {
	nodes, ok := c.texts[doc.file]
	if !ok {
		nodes, _, _ = doc.file.read()
		if c.texts == nil {
			c.texts = map[*parsedFile][]*syntax.Node{}
		}
		c.texts[doc.file] = nodes
	}
	return nodes[doc.index].At(doc.at)
}

// listed returns the diagnostics to show, with their source lines unless these have passwords.
func (c *checker) listed() schema.Diagnostics {
	list := limit(c.diagnostics)
	var decoded *parsedFile
	var content, hidden []byte

	for i := range list {
		d := &list[i]
		file := c.fileAt(d.File)
		if file == nil || d.Line == 0 {
			continue
		}

		if decoded != file {
			decoded = file
			content = text.Decode(decoded.content)
			hidden = hideHashes(content)
		}

		if line := syntax.LineOf(content, d.Line); bytes.Equal(line, syntax.LineOf(hidden, d.Line)) && !hasInlineUsers(line) {
			d.Source, d.Skipped = excerpt(line, d.Column)
		} else {
			d.Message = string(schema.HideHashes([]byte(d.Message)))
			d.Path = string(schema.HideHashes([]byte(d.Path)))
		}
	}
	return list
}

// fileAt returns the file with a path, or nil.
func (c *checker) fileAt(path string) *parsedFile {
	i, found := slices.BinarySearchFunc(c.files, path, func(f *parsedFile, path string) int { return strings.Compare(f.path, path) })
	if !found {
		return nil
	}
	return c.files[i]
}

// collect gathers the documents and diagnostics of all files.
func (c *checker) collect() {
	c.index, c.warnings = newIndex(), map[schema.Name]schema.Diagnostics{}
	c.config.Counts = schema.Counts{ByKind: map[string]int{}, Ignored: map[string]int{}}
	for _, f := range c.files {
		for _, doc := range f.documents {
			c.add(doc)
		}
	}
	c.silent = maps.Clone(silentKinds)
	if c.cluster != nil {
		for _, p := range c.cluster.ignore {
			c.silent[p] = true
		}
	}
	c.reportFiles(added(c.files))
	message := "no document of kind Cluster; there must be exactly one"
	if c.diagnostics.Errors() > 0 {
		message = "no document of kind Cluster in the files that could be read; there must be exactly one"
	}
	for _, f := range c.files {
		c.count(f, 1)
	}
	if c.config.ByKind["Cluster"] == 0 {
		c.diagnostics = append(c.diagnostics, schema.Diagnostic{Severity: schema.Error, Message: message})
	}
}

// reportFiles reports what is wrong with documents alone, and what has no effect,
// after a change of the files.
func (c *checker) reportFiles(files change[*parsedFile]) {
	byPath := func(a, b *parsedFile) int { return strings.Compare(a.path, b.path) }
	c.reporting = files.filter(func(f *parsedFile) bool { return len(f.diagnostics) > 0 }).apply(c.reporting, byPath)
	c.kustomizing = files.filter(func(f *parsedFile) bool { return len(f.kustomizations) > 0 }).apply(c.kustomizing, byPath)
	applyByKey(c.filesByIgnored, files, (*parsedFile).ignoredKeys, byPath)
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

// add puts a valid document into the list of its kind.
func (c *checker) add(doc *document) {
	switch {
	case doc.invalid:
	case doc.cluster != nil && c.cluster != nil:
		c.refuse(doc, "/kind", "duplicate Cluster (first defined at %s); there must be exactly one", c.cluster.meta.Place)
	case doc.cluster != nil:
		c.cluster, c.config.Cluster = doc, doc.cluster
	case doc.subnet != nil:
		c.subnets = append(c.subnets, doc)
	case doc.node != nil:
		c.nodes = append(c.nodes, doc)
	case doc.pod != nil:
		c.pods = append(c.pods, doc)
	case doc.draft != nil:
		c.services = append(c.services, doc)
	case doc.policy != nil:
		c.policies = append(c.policies, doc)
	case doc.namespace != nil:
		c.namespaces = append(c.namespaces, doc)
	case doc.standalone != nil:
		c.standalone = append(c.standalone, doc)
	case doc.ingress != nil:
		c.ingresses = append(c.ingresses, doc)
	default:
		c.slices = append(c.slices, doc)
	}
}

// count adds a file and its documents n times to the counts.
func (c *checker) count(f *parsedFile, n int) {
	add := func(counts map[string]int, kind string, n int) {
		if counts[kind] += n; counts[kind] == 0 {
			delete(counts, kind)
		}
	}
	c.config.Files += n
	c.config.Documents += n * len(f.documents)
	for _, doc := range f.documents {
		add(c.config.ByKind, doc.kind.name, n)
	}
	for key, found := range f.ignored {
		if key.foreign {
			add(c.config.Ignored, key.name, n*found.count)
		}
	}
}

// compareDocuments orders documents by name, kind and place.
func compareDocuments(a, b *document) int {
	if order := a.meta.Name.Compare(b.meta.Name); order != 0 {
		return order
	}
	return cmp.Or(
		strings.Compare(a.kind.name, b.kind.name),
		strings.Compare(a.file.path, b.file.path),
		cmp.Compare(a.index, b.index),
		cmp.Compare(a.meta.Place.Line, b.meta.Place.Line),
		cmp.Compare(a.meta.Place.Column, b.meta.Place.Column),
	)
}

// sameObject reports whether two documents have the same kind and name.
func (doc *document) sameObject(other *document) bool {
	return doc.meta.Name == other.meta.Name && doc.kind == other.kind
}

// find returns the document with a name, or nil. The list is sorted and has one
// kind only.
func find(list []*document, name schema.Name) *document {
	i, ok := slices.BinarySearchFunc(list, name, func(doc *document, name schema.Name) int { return doc.meta.Name.Compare(name) })
	if !ok {
		return nil
	}
	return list[i]
}

// distinct sorts documents by name, and refuses the second of one kind and
// name, unless it only repeats the first.
func (c *checker) distinct(list []*document) []*document {
	slices.SortFunc(list, compareDocuments)
	var first *document
	return slices.DeleteFunc(list, func(doc *document) bool {
		if first == nil || !first.sameObject(doc) {
			first = doc
			return false
		}

		switch {
		case doc.repeats(first):
			c.hasRepeats = true
			c.config.Documents--
			c.config.ByKind[doc.kind.name]--
		case doc.kind.forPolicies():
			c.refuse(doc, "/metadata/name", "duplicate %s (first defined at %s); make the two equal, or remove one",
				doc.object(), first.meta.Place)
		default:
			c.refuse(doc, "/metadata/name", "duplicate %s (first defined at %s)", doc.object(), first.meta.Place)
		}
		return true
	})
}

func (c *checker) reportCompleted(doc *document) {
	for _, x := range doc.completed.errors {
		c.report(schema.Error, doc, x)
	}
	for _, x := range doc.completed.warnings {
		c.report(schema.Warning, doc, x)
	}
}
