package parser

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	isNoMap             = "a document is a map with apiVersion and kind, but this is "
	ignoreIfNoDocuments = "if this file has no documents, list it in .poplinignore"
	hasNoDocuments      = "this file has no documents: %s; if it is for another program, list it in .poplinignore"
	isLFSPointer        = "this file is a pointer of Git LFS, and hosts do not get its content; " +
		"commit it without LFS or, if it has no documents, list it in .poplinignore"
)

var (
	lfsPointerStart = []byte("version https://git-lfs.github.com/spec/")
	// topAPIVersion matches the field of a document in text that cannot be parsed.
	topAPIVersion = regexp.MustCompile(`(?m)^(--- *)?\{?"?apiVersion\b`)
)

// refuseOtherFile gives one error to a file of another program, such as a playbook or the values of a Helm chart, and
// reports whether it has. The errors of its single values would tell people to edit a file that is correct.
func (f *fileParser) refuseOtherFile(documents []*node, errs []syntaxError) bool {
	if slices.ContainsFunc(documents, resemblesDocument) {
		return false
	}

	content, _ := text.Decode(f.file.content) // errs has the error
	at, message := position{1, 1, 1}, ""

	// Unlike a doubt or a tag, a syntax error or a limit may hide documents.
	hiding := slices.IndexFunc(errs, func(e syntaxError) bool { return e.about == nil && !e.isTag })

	switch {
	case bytes.HasPrefix(content, lfsPointerStart):
		message = isLFSPointer
	case len(errs) > 0 && topAPIVersion.Match(content), hiding >= 0 && bytes.Contains(content, []byte("apiVersion")):
		return false
	case hiding >= 0:
		at, message = errs[hiding].position, errs[hiding].message+"; "+ignoreIfNoDocuments
	case len(documents) == 0:
		return false
	case documents[0].kind == kindMapping:
		at, message = documents[0].position(), fmt.Sprintf(hasNoDocuments, "a document needs both apiVersion and kind")
	default:
		at, message = documents[0].position(), fmt.Sprintf(hasNoDocuments, isNoMap+documents[0].kind.String())
	}

	f.add(schema.Error, located{position: at}, message)
	f.file.dependsOnMode = true
	return true
}

// resemblesDocument reports whether a value is probably meant for Poplin or Kubernetes, even if a field is missing or misspelt.
func resemblesDocument(n *node) bool {
	if n.kind == kindSequence {
		return isJSONPatch(n) || slices.ContainsFunc(n.items, resemblesDocument)
	}
	if n.kind != kindMapping {
		return false
	}

	fields := 0
	for _, key := range n.keys {
		if slices.Contains([]string{"apiversion", "kind", "metadata", "spec"}, strings.ToLower(key.text)) {
			fields++
		}
	}
	return fields > 1 || slices.ContainsFunc(documentKinds, func(k documentKind) bool {
		return k.name == n.string("kind") || k.apiVersion == n.string("apiVersion")
	})
}
