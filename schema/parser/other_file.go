package parser

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/syntax"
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
func (f *fileParser) refuseOtherFile(documents []*syntax.Node, errs []syntax.Error) bool {
	if slices.ContainsFunc(documents, resemblesDocument) {
		return false
	}

	content := text.Decode(f.file.content)
	at, message := syntax.Position{Line: 1, Column: 1, Width: 1}, ""

	// Unlike a doubt or a tag, a syntax error or a limit may hide documents.
	hiding := slices.IndexFunc(errs, func(e syntax.Error) bool { return e.About == nil && !e.IsTag })

	switch {
	case bytes.HasPrefix(content, lfsPointerStart):
		message = isLFSPointer
	case len(errs) > 0 && topAPIVersion.Match(content), hiding >= 0 && bytes.Contains(content, []byte("apiVersion")):
		return false
	case hiding >= 0:
		at, message = errs[hiding].Position, errs[hiding].Message+"; "+ignoreIfNoDocuments
	case len(documents) == 0:
		return false
	case documents[0].Kind == syntax.Mapping:
		at, message = documents[0].Position(), fmt.Sprintf(hasNoDocuments, "a document needs both apiVersion and kind")
	default:
		at, message = documents[0].Position(), fmt.Sprintf(hasNoDocuments, isNoMap+documents[0].Kind.String())
	}

	f.add(schema.Error, diagnose.Location{Position: at}, message)
	f.file.dependsOnMode = true
	return true
}

// resemblesDocument reports whether a value is probably meant for Poplin or Kubernetes, even if a field is missing or misspelt.
func resemblesDocument(n *syntax.Node) bool {
	if n.Kind == syntax.Sequence {
		return isJSONPatch(n) || slices.ContainsFunc(n.Items, resemblesDocument)
	}
	if n.Kind != syntax.Mapping {
		return false
	}

	fields := 0
	for _, key := range n.Keys {
		if slices.Contains([]string{"apiversion", "kind", "metadata", "spec"}, strings.ToLower(key.Text)) {
			fields++
		}
	}
	return fields > 1 || slices.ContainsFunc(documentKinds, func(k documentKind) bool {
		return k.name == n.String("kind") || k.apiVersion == n.String("apiVersion")
	})
}
