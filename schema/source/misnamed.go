package source

import (
	"path"
	"regexp"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// These match a text that may close something which other documents leave open.
var (
	// restrictingKind matches a policy, or an Ingress, which may protect one path of a site.
	restrictingKind = regexp.MustCompile(`(?m)^[^#\n]*\bkind["']?\s*:\s*["']?(\w*(Network|Authorization)Policy|Ingress)(List)?\b`)
	// editingField matches a field with which a kustomization changes its documents.
	editingField = regexp.MustCompile(`(?m)^(patches\w*|replacements|transformers|components|namespace|labels|common\w+):`)
)

// misnamed returns the message for a file that is not read, but seems to be a document, such as web.YAML or the
// web.yaml.txt of Notepad. It returns "" for other files. The file may be a copy that is not meant to run, so it stays unread.
func misnamed(name string) string {
	switch {
	case path.Base(name) == "Kustomization": // the third name that kustomize accepts
		return "Poplin does not run kustomize; give it the output of 'kustomize build', " +
			"rename this file to kustomization.yaml to have it checked, or list it in " + ignoreFile
	case isDocument(strings.TrimSuffix(strings.TrimRight(strings.ToLower(name), " ."), ".txt")):
		return "this file is not read, because its name does not end in .yaml, .yml or .json in lower case; " +
			"rename it, or list it in " + ignoreFile
	}
	return ""
}

// skipFile reports a file that is not read, if it is misnamed. That is an error if it has a restriction, and otherwise a warning.
func (w *walker) skipFile(d document) {
	message := misnamed(d.path)
	switch {
	case message == "":
	case len(w.scan.unsafe) < maxWarnings && w.hasRestriction(d):
		w.scan.unsafe = append(w.scan.unsafe, diagnosticAt(schema.Error, d.path, 0, "a restriction may be lost: "+message))
	default:
		w.scan.warn(d.path, 0, "%s", message)
	}
}

// hasRestriction searches a file for a restriction. Each scan does that again, so it searches only MaxFile bytes in all.
// A file that cannot be read has none: unlike a document, it must not make a node refuse the tree.
func (w *walker) hasRestriction(d document) bool {
	if !d.stamp.isFile() || w.searched+d.stamp.size > MaxFile {
		return false
	}
	w.searched += d.stamp.size

	restriction := restrictingKind
	if strings.HasPrefix(strings.ToLower(path.Base(d.path)), "kustomization") {
		restriction = editingField
	}

	read, err := newReader().file(w.root, d)
	return err == nil && restriction.Match(text.Decode(read.file.Content))
}
