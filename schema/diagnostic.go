package schema

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	colourRed    = "\x1b[1;31m"
	colourYellow = "\x1b[1;33m"
	colourBlue   = "\x1b[34m"
	colourReset  = "\x1b[0m"
)

// Severity is the severity of a diagnostic. Documents with errors are refused, but see Config.Unsafe.
type Severity string

// The severities.
const (
	Error   Severity = "error"
	Warning Severity = "warning"
)

// Diagnostic is one finding in the documents: of the syntax, the schema, or a
// rule across documents.
type Diagnostic struct {
	Severity Severity `json:"severity"`
	File     string   `json:"file"`             // path below the root, with slashes; "" for the tree as a whole
	Line     int      `json:"line"`             // from 1; 0: the file as a whole
	Column   int      `json:"column"`           // from 1, in characters
	Width    int      `json:"width"`            // characters to underline, at least 1
	Object   string   `json:"object,omitempty"` // "Service default/web"
	Path     string   `json:"path,omitempty"`   // "spec.ports[0]"
	Message  string   `json:"message"`
	Source   string   `json:"source,omitempty"`  // the line of the file; an excerpt around the column if it is long
	Skipped  int      `json:"skipped,omitempty"` // characters of the line before Source
	More     int      `json:"more,omitempty"`    // number of further findings of this severity that are not listed

	// Advisory marks a warning that `poplin validate --strict` accepts, because it depends on how the files reach the hosts.
	Advisory bool `json:"advisory,omitempty"`
}

// Diagnostics is a list of findings, sorted by place. The number of errors and
// of warnings is limited; see Diagnostic.More.
type Diagnostics []Diagnostic

// Errors counts the errors, also those that are not listed.
func (d Diagnostics) Errors() int { return d.count(Error) }

// Warnings counts the warnings, also those that are not listed.
func (d Diagnostics) Warnings() int { return d.count(Warning) }

// FirstError formats the first error as FILE:LINE: MESSAGE, or as
// MESSAGE if it is about the tree as a whole.
func (d Diagnostics) FirstError() string {
	general := "" // often follows from an error in a file
	for _, e := range d {
		if e.Severity == Error && e.File != "" {
			return fmt.Sprintf("%s:%d: %s", e.File, e.Line, e.Message)
		}
		if e.Severity == Error {
			general = cmp.Or(general, e.Message)
		}
	}
	return general
}

func (d Diagnostics) count(s Severity) int {
	n := 0
	for i := range d {
		if d[i].Severity == s {
			n += 1 + d[i].More
		}
	}
	return n
}

// WriteText prints the diagnostics for people: message, place, and the source
// line with the relevant part underlined.
func (d Diagnostics) WriteText(w io.Writer, colour bool) {
	for i := range d {
		d[i].writeText(w, colour)
	}
}

// String formats the diagnostic as one line: place, severity and message.
func (d Diagnostic) String() string {
	text := string(d.Severity) + ": " + d.Message
	if where := d.where(); where != "" {
		text = where + ": " + text
	}
	return text
}

func (d Diagnostic) where() string {
	if d.Line == 0 {
		return d.File
	}
	return fmt.Sprintf("%s:%d:%d", d.File, d.Line, d.Column)
}

func (d Diagnostic) writeText(w io.Writer, colour bool) {
	paint := func(code, text string) string {
		if !colour {
			return text
		}
		return code + text + colourReset
	}
	severity := paint(colourRed, "error")
	if d.Severity == Warning {
		severity = paint(colourYellow, "warning")
	}
	fmt.Fprintf(w, "%s: %s\n", severity, Printable(d.Message))
	if d.File == "" {
		return
	}
	fmt.Fprintf(w, "  %s %s", paint(colourBlue, "-->"), Printable(d.where()))
	if about := strings.Trim(d.Object+", "+d.Path, ", "); about != "" {
		fmt.Fprintf(w, "  (%s)", Printable(about))
	}
	fmt.Fprintln(w)
	if d.Source != "" {
		number := fmt.Sprint(d.Line)
		margin := strings.Repeat(" ", len(number))
		bar := paint(colourBlue, "|")
		fmt.Fprintf(w, "%s %s\n", margin, bar)
		fmt.Fprintf(w, "%s %s %s\n", paint(colourBlue, number), bar, Printable(d.Source))
		fmt.Fprintf(w, "%s %s %s\n", margin, bar, paint(colourRed, d.underline()))
	}
	if d.More > 0 {
		fmt.Fprintf(w, "... and %s\n", Plural(d.More, "more "+string(d.Severity)))
	}
}

// underline returns the line with the carets.
func (d Diagnostic) underline() string {
	length := utf8.RuneCountInString(d.Source)
	start := min(max(0, d.Column-d.Skipped-1), length)
	return strings.Repeat(" ", start) + strings.Repeat("^", max(1, min(d.Width, length-start)))
}

// WithoutSeverity returns the place and the message.
func (d Diagnostic) WithoutSeverity() string {
	return strings.Replace(d.String(), string(d.Severity)+": ", "", 1)
}

// Printable returns text as one line that cannot control a terminal. It replaces
// each tab by a space, and by ? each line break, control character, invisible
// character (also those that reverse the direction of text) and invalid byte.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\t':
			return ' '
		case !unicode.IsGraphic(r) || r == utf8.RuneError:
			return '?'
		}
		return r
	}, text)
}

// Summary returns the last line of a validation.
func (c Counts) Summary(d Diagnostics) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %s", Plural(c.Files, "file"), Plural(c.Documents, "document"))
	if len(c.ByKind) > 0 {
		kinds := slices.SortedFunc(maps.Keys(c.ByKind), func(x, y string) int {
			return cmp.Or(cmp.Compare(c.ByKind[y], c.ByKind[x]), cmp.Compare(x, y))
		})
		for i, kind := range kinds {
			kinds[i] = fmt.Sprintf("%d %s", c.ByKind[kind], kind)
		}
		fmt.Fprintf(&b, " (%s)", strings.Join(kinds, ", "))
	}
	if len(c.Ignored) > 0 {
		total := 0
		for _, n := range c.Ignored {
			total += n
		}
		fmt.Fprintf(&b, ", %d ignored (%s)", total, strings.Join(slices.Sorted(maps.Keys(c.Ignored)), ", "))
	}
	fmt.Fprintf(&b, ": %s, %s.", Plural(d.Errors(), "error"), Plural(d.Warnings(), "warning"))
	switch {
	case c.Automatic == 1:
		b.WriteString(" 1 address automatic: `poplin allocate` shows how to pin it.")
	case c.Automatic > 1:
		fmt.Fprintf(&b, " %d addresses automatic: `poplin allocate` shows how to pin them.", c.Automatic)
	}
	return b.String()
}

// Plural formats a number with its noun.
func Plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
