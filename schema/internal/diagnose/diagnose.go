// Package diagnose collects what is wrong with a document, finds its place in the file, and makes diagnostics that are safe to print.
package diagnose

import (
	"fmt"
	"net/netip"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// Unsafe marks the findings for schema.Config.Unsafe. Inside the parser they do not count as errors, because
// the tree still has a Config. Parse returns them as errors.
const Unsafe schema.Severity = "unsafe"

// Findings collects what is wrong with one document.
type Findings struct {
	Errors, Warnings []conform.Finding
	Unapplied        []conform.Finding // warnings that are also for Config.Unapplied
	Unsafe           []conform.Finding // for Config.Unsafe
}

// Refuse adds an error.
func (f *Findings) Refuse(at syntax.Pointer, format string, args ...any) {
	f.Errors = append(f.Errors, conform.Finding{At: at, Message: fmt.Sprintf(format, args...)})
}

// Warn adds a warning.
func (f *Findings) Warn(at syntax.Pointer, format string, args ...any) {
	f.Warnings = append(f.Warnings, conform.Finding{At: at, Message: fmt.Sprintf(format, args...)})
}

// WarnUnapplied adds a warning about a document that does not work as it is written.
func (f *Findings) WarnUnapplied(at syntax.Pointer, format string, args ...any) {
	f.Unapplied = append(f.Unapplied, conform.Finding{At: at, Message: fmt.Sprintf(format, args...)})
}

// FlagUnsafe adds a finding for schema.Config.Unsafe. The message must name the words that ask for the open behaviour.
func (f *Findings) FlagUnsafe(at syntax.Pointer, format string, args ...any) {
	f.Unsafe = append(f.Unsafe, conform.Finding{At: at, Message: fmt.Sprintf(format, args...)})
}

// MaskedPrefix parses a range that the schema has checked. Like Kubernetes, it ignores host bits, with a warning.
func (f *Findings) MaskedPrefix(text string, at syntax.Pointer) netip.Prefix {
	p := netip.MustParsePrefix(text)
	if p != p.Masked() {
		f.Warn(at, "%s has host bits, and means %s; for one address, write %s/%d", text, p.Masked(), p.Addr(), p.Addr().BitLen())
	}

	return p.Masked()
}

// AdmittedPrefix is MaskedPrefix for a range that admits. Its host bits are unsafe, because the author may mean one address.
func (f *Findings) AdmittedPrefix(text string, at syntax.Pointer) netip.Prefix {
	p := netip.MustParsePrefix(text)
	if p != p.Masked() {
		f.FlagUnsafe(at, "%s has host bits, and admits the whole range; write %s for that, or %s/%d for one address",
			text, p.Masked(), p.Addr(), p.Addr().BitLen())
	}

	return p.Masked()
}

// Location is the place of a finding, and how messages name it.
type Location struct {
	syntax.Position
	Object string
	Path   string
}

// Locate finds the place of a finding in its document.
func Locate(n *syntax.Node, object string, x conform.Finding) Location {
	l := Location{Position: n.Find(x.At), Object: object}
	about := x.At
	if x.OnKey {
		about = x.At.Parent()
		if key := n.At(about).Key(x.At.Last()); key != nil {
			l.Position = key.Position()
		}
	}
	l.Path = about.Path(n)
	return l
}

// New returns a diagnostic about a place in a file. Its texts are safe to print,
// also for malicious files. The source line is added when it is listed.
func New(s schema.Severity, file string, l Location, message string) schema.Diagnostic {
	return schema.Diagnostic{
		Severity: s, File: file, Line: l.Line, Column: l.Column, Width: max(l.Width, 1),
		Object: Abbreviate(l.Object), Path: Abbreviate(l.Path), Message: Abbreviate(message),
	}
}
