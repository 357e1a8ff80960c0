package parser

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/ingress"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/text"
)

// parsedFile is a file with its documents and what is wrong with each of them
// alone.
type parsedFile struct {
	path        string
	content     []byte // as saved, see text.Decode
	documents   []*document
	diagnostics schema.Diagnostics
	unapplied   []string // see addUnapplied
	ignored     map[ignoredKey]*ignoredFound
	secrets     []*secretDocument // they count in ignored

	kustomizations []*kustomizationDocument // they count in ignored

	enables           features // by a Cluster, also by an invalid one
	enforcesByDefault bool     // a Cluster leaves policies to the default
	barredPolicies    []string // for schema.Config.BarredPolicies
	hasPolicy         bool     // a document is a NetworkPolicy, whether or not it is read

	reads         kindFilter
	dependsOnMode bool // the result may differ with other reads.features

	size size // its share of Parser.meter
}

// ignoredKeys returns what has no effect, each as often as the file has it.
func (f *parsedFile) ignoredKeys() []ignoredKey {
	var out []ignoredKey
	for key, found := range f.ignored {
		out = append(out, slices.Repeat([]ignoredKey{key}, found.count)...)
	}
	return out
}

// ignoredKey names something without effect: a field, or all documents of a
// foreign kind. A tree has one warning for each.
type ignoredKey struct {
	name    string // spec.containers[].image, or Deployment.apps
	reason  string
	foreign bool
}

type ignoredFound struct {
	first schema.Diagnostic // without its message
	count int
	each  schema.Diagnostics // of a kind with the reason otherPolicy, one for each document
}

// text returns the warning about something that was found count times.
func (k ignoredKey) text(count int) string {
	reason := ""
	if k.reason != "" {
		reason = ": " + k.reason
	}
	if k.foreign {
		reason += suggestKind(k.name)
	}
	switch {
	case k.foreign && count > 1:
		return itoa(count) + " documents of kind " + k.name + " are ignored" + reason
	case k.foreign:
		return "a document of kind " + k.name + " is ignored" + reason
	case count > 1:
		reason += " (" + itoa(count) + " times; this is the first)"
	}
	return "field " + k.name + " has no effect here" + reason
}

// read parses the file's text in the syntax that its name says, except for the
// documents of foreign kinds. Like kubectl, it accepts JSON objects in a row under any name.
func (f *parsedFile) read() ([]*syntax.Node, []foreignDocument, []syntax.Error) {
	if line := text.DamagedLine(f.content); line > 0 {
		const message = "the text is UTF-16, but is damaged here; save the file as UTF-8"
		return nil, nil, []syntax.Error{{Position: syntax.Position{Line: line, Column: 1, Width: 1}, Message: message}}
	}

	content, foreign := cutForeign(text.Decode(f.content), f.reads)
	read := syntax.ReadYAML
	if strings.HasSuffix(f.path, ".json") {
		read = syntax.ReadJSON
	}

	documents, errs := read(content)
	if len(errs) > 0 && syntax.IsJSONStream(content) {
		documents, errs = syntax.ReadJSON(content)
	}
	if len(errs) > 0 {
		errs = f.settleDoubts(documents, errs)
	}

	return documents, foreign, errs
}

// fileParser parses one file.
type fileParser struct {
	*Parser
	file    *parsedFile
	counted size // of the documents so far
}

// parseFile fills in the documents and diagnostics of a file. Several files may
// be parsed at a time.
func (p *Parser) parseFile(file *parsedFile) {
	if p.meter.isExceeded() {
		return
	}

	f := fileParser{Parser: p, file: file}
	defer func() {
		if value := recover(); value != nil {
			file.documents = nil
			start := syntax.Position{Line: 1, Column: 1, Width: 1}
			f.add(schema.Error, diagnose.Location{Position: start}, fmt.Sprintf(internalError, value))
		}
	}()

	if kind, ok := foreignFiles[path.Base(file.path)]; ok {
		f.addForeign(foreignDocument{kind, syntax.Position{Line: 1, Column: 1, Width: 1}, file.content, 1})
		return
	}
	documents, foreign, errs := file.read()
	for _, n := range documents {
		f.count(repeatedValueCount, int(n.Repeated))
	}
	for _, d := range foreign {
		f.addForeign(d)
		f.flagAppendedText(d)
	}
	if len(foreign) == 0 && f.refuseOtherFile(documents, errs) {
		return
	}
	for _, e := range errs {
		f.add(cmp.Or(e.Severity, schema.Error), diagnose.Location{Position: e.Position}, e.Message)
	}
	for i, n := range documents {
		f.parse(n, i, "")
	}
	file.diagnostics = diagnose.Limit(file.diagnostics)
	file.dependsOnMode = file.dependsOnMode || file.diagnostics.Errors() > 0
}

func (f *fileParser) add(s schema.Severity, l diagnose.Location, message string) {
	f.file.diagnostics = append(f.file.diagnostics, diagnose.New(s, f.file.path, l, message))
}

// parse parses one document, or the items of a List.
func (f *fileParser) parse(n *syntax.Node, index int, at syntax.Pointer) {
	if !f.count(documentCount, 1) {
		return
	}

	k, ok := f.kind(n)
	if !ok {
		return
	}
	if reason := whyUnused(n, k); reason != "" {
		f.ignore(ignoredKey{k.name, reason, true}, func() diagnose.Location {
			return diagnose.Location{Position: n.Key("kind").Position()}
		})
		return
	}
	fillNullLabels(n, k)
	doc := &document{kind: k, meta: metaOf(n, k, f.file.path), file: f.file, index: index, at: at}
	if k.feature() != 0 {
		f.file.dependsOnMode = true
	}
	if strings.HasPrefix(k.name, "NetworkPolicy") {
		f.file.hasPolicy = true
	}
	if k.name == "Cluster" {
		f.file.enables |= featuresOf(n.Get("spec"))
		f.file.enforcesByDefault = enforcesByDefault(n.Get("spec"))
		doc.decidesNodeClients = ingress.ClassesWithNodeClients(n.Get("spec"))
	}
	if !k.isList() {
		f.file.documents = append(f.file.documents, doc)
	}
	errors, harmless := f.checkFields(n, k)
	if k.feature() == ingressFeature {
		f.parseIngress(doc, n, errors)
		return
	}
	f.addFindings(doc, n, diagnose.Findings{Errors: errors, Unsafe: policyAnnotations(n, k)})
	doc.invalid = n.Damaged || len(errors) > 0
	switch {
	case doc.invalid:
	case k.isList():
		for i, item := range n.List("items") {
			fillItemKind(item, k)
			f.parse(item, index, at.Field("items").Item(i))
		}
	default:
		f.convert(doc, n)
	}
	f.addHarmless(doc, n, harmless)
}

// kind returns the kind of a document, if it is supported.
func (f *fileParser) kind(n *syntax.Node) (documentKind, bool) {
	if n.Kind != syntax.Mapping {
		message := isNoMap + n.Kind.String()
		if isJSONPatch(n) {
			message = jsonPatchIsNoDocument
		}
		f.refuse(n, message)
		return documentKind{}, false
	}
	apiVersion, kind := n.String("apiVersion"), n.String("kind")
	if k, ok := kindOf(apiVersion, kind, f.file.reads); ok {
		return k, true
	}
	if missing := explainMissing(apiVersion, kind); missing != "" {
		if !n.Damaged {
			f.refuse(n, missing)
		}
		return documentKind{}, false
	}
	at := cmp.Or(n.Key("kind"), n).Position()
	if mistake := explainKind(apiVersion, kind, f.file.reads); mistake != "" {
		if groupOf(apiVersion) == schema.Group {
			mistake = withUpgradeHint(mistake)
		}
		object := strings.TrimSpace(kind + " " + n.Get("metadata").String("name"))
		f.add(schema.Error, diagnose.Location{Position: at, Object: object}, mistake)
	} else {
		f.addParsedForeign(foreignName(apiVersion, kind), n, at)
	}
	return documentKind{}, false
}

func (f *fileParser) refuse(n *syntax.Node, message string) {
	f.add(schema.Error, diagnose.Location{Position: n.Position()}, message)
}

func explainMissing(apiVersion, kind string) string {
	switch {
	case apiVersion == "" && kind == "":
		return "apiVersion and kind are missing; " + ignoreIfNoDocuments
	case apiVersion == "":
		return `field "apiVersion" is missing`
	case kind == "":
		return `field "kind" is missing`
	}
	return ""
}

func (f *fileParser) addFindings(doc *document, n *syntax.Node, found diagnose.Findings) {
	object := doc.object()
	for _, x := range found.Errors {
		f.add(schema.Error, diagnose.Locate(n, object, x), x.Message)
	}
	for _, x := range found.Warnings {
		f.add(schema.Warning, diagnose.Locate(n, object, x), x.Message)
	}
	for _, x := range found.Unsafe {
		f.add(diagnose.Unsafe, diagnose.Locate(n, object, x), x.Message)
	}
	for _, x := range found.Unapplied {
		f.addUnapplied(diagnose.Locate(n, object, x), x.Message)
	}
}

func (f *fileParser) addHarmless(doc *document, n *syntax.Node, uses []conform.HarmlessUse) {
	for _, use := range uses {
		if use.Reason == unenforcedRestriction && doc.isClosed() { // that has a warning of its own
			continue
		}

		f.ignore(ignoredKey{name: use.Name, reason: use.Reason}, func() diagnose.Location {
			l := diagnose.Locate(n, doc.object(), conform.Finding{At: use.At})
			if k := n.At(use.At.Parent()).Key(use.At.Last()); k != nil {
				l.Position = k.Position()
			}
			return l
		})
	}
}

// ignore records something without effect. Only the first place is needed.
func (f *fileParser) ignore(key ignoredKey, place func() diagnose.Location) {
	if found := f.file.ignored[key]; found != nil {
		found.count++
		return
	}
	if f.file.ignored == nil {
		f.file.ignored = map[ignoredKey]*ignoredFound{}
	}
	f.file.ignored[key] = &ignoredFound{first: diagnose.New(schema.Warning, f.file.path, place(), ""), count: 1}
}

// convert fills in the typed document. The JSON Schema has accepted it.
func (f *fileParser) convert(doc *document, n *syntax.Node) {
	c := &conversion{root: n, meta: doc.meta}
	doc.kind.converter.convert(c, doc)
	f.countConverted(doc)
	f.addFindings(doc, n, c.Findings)
	doc.invalid = len(c.Errors) > 0
}

// addUnapplied adds a warning about a document that does not work as it is written. It is also
// kept for Config.Unapplied, because the diagnostics of a file are limited.
func (f *fileParser) addUnapplied(l diagnose.Location, message string) {
	d := diagnose.New(schema.Warning, f.file.path, l, message)
	f.file.diagnostics = append(f.file.diagnostics, d)
	f.file.unapplied = append(f.file.unapplied, d.WithoutSeverity())
}
