package parser

import (
	"bytes"
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/text"
)

// kustomizationRule finds the fields of kustomizations that would change a document which Poplin uses. Poplin reads that
// document as it is, and a patch may be what restricts it. If Poplin cannot tell what a field changes, it assumes any resource.
func (c *fileChecker) kustomizationRule() {
	reported := map[edit]bool{} // a component can be in several builds

	for _, f := range c.kustomizing {
		for _, k := range f.kustomizations {
			if k.isFlux && (c.silent["Kustomization"] || c.silent[fluxKustomization]) {
				continue
			}

			b := buildOf(k, c.all)
			if len(b.documents) > 0 && k.unreadable.Line > 0 {
				c.flagKustomization(k, kustomizationField{at: k.unreadable},
					"this kustomization cannot be read, so Poplin cannot tell whether it changes "+b.documents[0].object())
			}

			for _, applier := range b.appliers {
				c.flagEdits(applier, b.documents, reported)
			}
		}
	}
}

// edit is a field of a kustomization, or one item of a list of patches or replacements.
type edit struct {
	k           *kustomizationDocument
	field, item int
}

// flagEdits reports the edits of a kustomization that would change one of some documents.
func (c *fileChecker) flagEdits(k *kustomizationDocument, documents []*document, reported map[edit]bool) {
	for i, field := range k.fields {
		for j, doc := range k.changedBy(field, documents, c.all) {
			if doc == nil || reported[edit{k, i, j}] {
				continue
			}

			reported[edit{k, i, j}] = true
			c.flagKustomization(k, field, "Poplin does not run kustomize, although "+partOf(field, j)+" may change "+doc.object())
		}
	}
}

// partOf names an edit in a message.
func partOf(field kustomizationField, item int) string {
	if field.isListOfEdits() {
		return field.name + "[" + itoa(item) + "]"
	}
	return "the field " + field.name
}

func (f kustomizationField) isListOfEdits() bool {
	return f.is("patches", "patchesStrategicMerge", "patchesJson6902", "replacements") && f.value.Kind == yaml.SequenceNode
}

func (c *fileChecker) flagKustomization(k *kustomizationDocument, field kustomizationField, message string) {
	remedy := useKustomizeOutput
	if k.isFlux {
		remedy = "move the change from here into that document, or add " + fluxKustomization + " to spec.ignoreKinds of the Cluster"
	}

	at := diagnose.Location{Position: field.at, Object: "Kustomization", Path: field.name}
	c.diagnostics = append(c.diagnostics, diagnose.New(diagnose.Unsafe, k.file.path, at, message+"; "+remedy))
}

// build is what `kustomize build` of one kustomization would start from.
type build struct {
	files     fileList                 // of the whole tree
	documents []*document              // of its resources, those that Poplin uses
	appliers  []*kustomizationDocument // the kustomization and its components
	seen      map[*parsedFile]bool
}

// buildOf collects the resources of a kustomization. One that names none is taken to mean its whole directory.
func buildOf(k *kustomizationDocument, files fileList) *build {
	b := &build{files: files, seen: map[*parsedFile]bool{}}
	b.addResources(k, true)

	if k.isFlux || !k.has("resources", "bases") && !k.isComponent() {
		dir := k.pathOf(".")
		if k.isFlux {
			dir = k.fluxDirectory(files)
		}

		b.addFiles(files.below(dir), false)
	}
	return b
}

// fluxDirectory returns the directory of the tree that a Kustomization of Flux builds. Its path begins in the repository,
// of which the tree may be a part. So the longest end of that path counts which the tree has, or else the whole tree.
func (k *kustomizationDocument) fluxDirectory(files fileList) string {
	i := slices.IndexFunc(k.fields, func(f kustomizationField) bool { return f.is("path") })
	if i < 0 {
		return "."
	}

	for dir := path.Clean(k.fields[i].value.Value); dir != ""; _, dir, _ = strings.Cut(dir, "/") {
		if len(files.below(dir)) > 0 {
			return dir
		}
	}
	return "."
}

// has reports whether the kustomization has one of some fields.
func (k *kustomizationDocument) has(names ...string) bool {
	return slices.ContainsFunc(k.fields, func(f kustomizationField) bool { return f.is(names...) })
}

func (k *kustomizationDocument) isComponent() bool {
	return slices.ContainsFunc(k.fields, func(f kustomizationField) bool { return f.is("kind") && f.value.Value == "Component" })
}

// addResources adds the documents that a kustomization names. applies says that its fields change all documents of the build.
func (b *build) addResources(k *kustomizationDocument, applies bool) {
	if applies {
		b.appliers = append(b.appliers, k)
	}

	for _, field := range k.fields {
		if k.isFlux || !field.is("resources", "bases", "components") {
			continue
		}

		for _, resource := range field.value.Content {
			b.addFiles(resourceFiles(b.files, k.pathOf(resource.Value)), applies && field.is("components"))
		}
	}
}

// addFiles adds the documents of some files, and the resources of the kustomizations among them.
func (b *build) addFiles(files []*parsedFile, applies bool) {
	for _, f := range files {
		if b.seen[f] {
			continue
		}

		b.seen[f] = true
		b.documents = append(b.documents, f.documents...)
		for _, inner := range f.kustomizations {
			b.addResources(inner, applies)
		}
	}
}

// resourceFiles returns the file with a path, or the kustomization of the directory with that path. If Poplin does not
// read that kustomization, for example because of .poplinignore, it returns all files of the directory.
func resourceFiles(files fileList, name string) []*parsedFile {
	f := cmp.Or(files.at(name), files.at(path.Join(name, "kustomization.yaml")), files.at(path.Join(name, "kustomization.yml")))
	if f == nil {
		return files.below(name)
	}
	return []*parsedFile{f}
}

// changedBy returns a document that a field would change, or nil. For a list of edits it returns one for each item.
func (k *kustomizationDocument) changedBy(field kustomizationField, documents []*document, files fileList) []*document {
	first := func(matches func(*document) bool) *document {
		if i := slices.IndexFunc(documents, matches); i >= 0 {
			return documents[i]
		}
		return nil
	}

	var changes func(*document) bool
	switch {
	case field.isListOfEdits():
		var out []*document
		for _, item := range field.value.Content {
			out = append(out, first(k.targetsOf(cmp.Or(item.Alias, item), files)))
		}
		return out
	case field.is("namespace", "targetNamespace"):
		changes = func(doc *document) bool { return doc.kind.namespaced && doc.meta.Namespace != field.value.Value }
	case field.is("vars"):
		changes = func(doc *document) bool { return bytes.Contains(text.Decode(doc.file.content), []byte("$(")) }
	case field.is("components") && (k.isFlux || slices.ContainsFunc(field.value.Content, k.isOutside)), field.is(wholesaleFields...):
		changes = func(*document) bool { return true }
	default: // such as images and configMapGenerator, which concern only containers
		return nil
	}

	return []*document{first(changes)}
}

// wholesaleFields may change any resource of a kustomization. A merge key may bring any field.
var wholesaleFields = []string{
	"namePrefix", "nameSuffix", "labels", "commonLabels", "commonAnnotations", "commonMetadata", "transformers", "<<",
	"patches", "patchesStrategicMerge", "patchesJson6902", "replacements", // if they are no lists
}

// targetsOf returns a test for the documents that a patch or a replacement would change.
func (k *kustomizationDocument) targetsOf(item *yaml.Node, files fileList) func(*document) bool {
	if target := valueOf(item, "target"); len(target.Content) > 0 {
		return matchingDocuments(valueOf(target, "kind").Value, valueOf(target, "name").Value)
	}

	var tests []func(*document) bool
	for _, target := range valueOf(item, "targets").Content {
		selector := valueOf(target, "select")
		tests = append(tests, matchingDocuments(valueOf(selector, "kind").Value, valueOf(selector, "name").Value))
	}

	// Without a target, the text of a patch names its document. An entry is that text, or the name of its file.
	if len(tests) == 0 {
		content := []byte(item.Value + valueOf(item, "patch").Value)
		if f := files.at(k.pathOf(item.Value + valueOf(item, "path").Value)); f != nil {
			content = text.Decode(f.content)
		}
		tests = patchTargets(content)
	}

	return func(doc *document) bool {
		return slices.ContainsFunc(tests, func(test func(*document) bool) bool { return test(doc) })
	}
}

// patchTargets returns a test for each document of a strategic merge patch. What cannot be read matches all.
func patchTargets(content []byte) []func(*document) bool {
	var tests []func(*document) bool
	for part := range bytes.SplitSeq(content, []byte("\n---")) {
		root := looseYAML(part)
		if root != nil && root.Kind == 0 && len(content) > 0 { // only comments
			continue
		}

		kind, name := valueOf(root, "kind").Value, valueOf(valueOf(root, "metadata"), "name").Value
		tests = append(tests, matchingDocuments(regexp.QuoteMeta(kind), regexp.QuoteMeta(name)))
	}
	return tests
}

// matchingDocuments returns a test for the documents with a kind and a name. Both are regular expressions, and "" matches all.
// A prefix or a suffix that another kustomization gives to names is a finding of its own.
func matchingDocuments(kind, name string) func(*document) bool {
	matcher := func(pattern string) func(string) bool {
		r, err := regexp.Compile("^(?:" + pattern + ")$")
		return func(s string) bool { return pattern == "" || err != nil || r.MatchString(s) }
	}

	isKind, isName := matcher(kind), matcher(name)
	return func(doc *document) bool { return isKind(doc.kind.name) && isName(doc.meta.Name.Name) }
}
