package parser

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// reporter collects the diagnostics of one tree. All parts of a checker share it.
type reporter struct {
	diagnostics schema.Diagnostics
	texts       map[*parsedFile][]*syntax.Node // of files that were read again for diagnostics
}

func (r *reporter) refuse(doc *document, at syntax.Pointer, format string, args ...any) {
	r.report(schema.Error, doc, conform.Finding{At: at, Message: fmt.Sprintf(format, args...)})
}

func (r *reporter) warn(doc *document, at syntax.Pointer, format string, args ...any) {
	r.report(schema.Warning, doc, conform.Finding{At: at, Message: fmt.Sprintf(format, args...)})
}

// flagUnsafe is Findings.FlagUnsafe for a rule across documents. That rule must run after each change, see checker.rules.
func (r *reporter) flagUnsafe(doc *document, at syntax.Pointer, format string, args ...any) {
	r.report(diagnose.Unsafe, doc, conform.Finding{At: at, Message: fmt.Sprintf(format, args...)})
}

// reportCompleted reports what is wrong with a document under the settings of the Cluster.
func (r *reporter) reportCompleted(doc *document) {
	for _, x := range doc.completed.Errors {
		r.report(schema.Error, doc, x)
	}
	for _, x := range doc.completed.Warnings {
		r.report(schema.Warning, doc, x)
	}
}

// report adds a diagnostic about a document.
func (r *reporter) report(s schema.Severity, doc *document, x conform.Finding) {
	r.diagnostics = append(r.diagnostics, r.diagnostic(s, doc, x))
}

// diagnostic returns a diagnostic about a document. It reads the file again to find
// the place, which it remembers: keeping the nodes of all files would take far
// more memory than the documents.
func (r *reporter) diagnostic(s schema.Severity, doc *document, x conform.Finding) schema.Diagnostic {
	l, ok := doc.located[x.At]
	if !ok {
		l = diagnose.Locate(r.read(doc), doc.object(), x)
		if doc.located == nil {
			doc.located = map[syntax.Pointer]diagnose.Location{}
		}
		doc.located[x.At] = l
	}
	return diagnose.New(s, doc.file.path, l, x.Message)
}

// read reads the text of a document again.
func (r *reporter) read(doc *document) *syntax.Node {
	nodes, ok := r.texts[doc.file]
	if !ok {
		nodes, _, _ = doc.file.read()
		if r.texts == nil {
			r.texts = map[*parsedFile][]*syntax.Node{}
		}
		r.texts[doc.file] = nodes
	}
	return nodes[doc.index].At(doc.at)
}

// hasErrors reports whether the tree is invalid.
func (r *reporter) hasErrors() bool { return r.diagnostics.Errors() > 0 }

// settleUnsafe turns the unsafe findings into errors, and gives them to the Config. It reports whether the tree is valid.
// An invalid tree has none of them, so that each of its errors is a reason to reject it.
func (r *reporter) settleUnsafe(config *schema.Config) (isValid bool) {
	if r.hasErrors() {
		r.diagnostics = slices.DeleteFunc(r.diagnostics, func(d schema.Diagnostic) bool { return d.Severity == diagnose.Unsafe })
		return false
	}

	var found schema.Diagnostics
	for i := range r.diagnostics {
		if d := &r.diagnostics[i]; d.Severity == diagnose.Unsafe {
			d.Severity = schema.Error
			d.Message = string(schema.HideHashes([]byte(d.Message)))
			found = append(found, *d)
		}
	}

	slices.SortFunc(found, diagnose.Compare)
	config.Unsafe = slices.Compact(found)
	return true
}
