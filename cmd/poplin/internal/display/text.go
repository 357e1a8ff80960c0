// Package display formats values for terminals, and says what a view of `poplin status` is. It prints no control characters.
package display

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// Ago formats how long ago a time was, in one unit.
func Ago(now, then time.Time) string {
	d := now.Sub(then)
	switch {
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0f h", d.Hours())
	}
	return fmt.Sprintf("%.0f d", d.Hours()/24)
}

func OrDash(s string) string { return cmp.Or(s, "-") }

func JoinText[T fmt.Stringer](list []T) string { return strings.Join(lists.Map(list, T.String), ",") }

// Printf formats like fmt.Fprintf, with each argument on one line and without
// control characters: names and messages may come from pods and other nodes.
func Printf(w io.Writer, format string, args ...any) (int, error) {
	for i, a := range args {
		args[i] = printable{a}
	}
	return fmt.Fprintf(w, format, args...)
}

// printable formats a value without control characters.
type printable struct{ value any }

func (p printable) Format(s fmt.State, verb rune) {
	_, _ = io.WriteString(s, schema.Printable(fmt.Sprintf(fmt.FormatString(s, verb), p.value))) // s is a buffer
}

// PrintError prints the message of an error. Its further lines are indented, so
// that none looks like another message.
func PrintError(w io.Writer, text string) {
	prefix := "poplin: "
	for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
		Printf(w, "%s%s\n", prefix, line)
		prefix = "  "
	}
}

// WriteJSON writes indented JSON. The encoder escapes only the control
// characters of ASCII, so WriteJSON escapes the others.
func WriteJSON(w io.Writer, value any) error {
	var text, escaped bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	if err := e.Encode(value); err != nil {
		return err
	}
	for _, r := range text.String() {
		if r >= 0x7f && r < 0xa0 || unicode.Is(unicode.Bidi_Control, r) {
			fmt.Fprintf(&escaped, `\u%04x`, r)
		} else {
			escaped.WriteRune(r)
		}
	}
	_, err := escaped.WriteTo(w)
	return err
}

// Amount formats a number with an SI prefix: 999, 1.2k, 34M.
func Amount(n uint64) string {
	value, prefix := thousands(n)
	return value + prefix
}

// AmountOfBytes formats a size with an SI prefix: 999 B, 1.2 kB, 34 MB.
func AmountOfBytes(n uint64) string {
	value, prefix := thousands(n)
	return value + " " + prefix + "B"
}

func thousands(n uint64) (value, prefix string) {
	if n < 1000 {
		return fmt.Sprint(n), ""
	}
	v := float64(n)
	for _, prefix = range []string{"k", "M", "G", "T", "P", "E"} {
		if v /= 1000; v < 999.5 {
			break
		}
	}
	if v < 9.95 {
		return fmt.Sprintf("%.1f", v), prefix
	}
	return fmt.Sprintf("%.0f", v), prefix
}

func InBrackets(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return " (" + strings.Join(list, ", ") + ")"
}

// ShortList names the first values of a list, and counts the others.
func ShortList[T fmt.Stringer](list []T) string {
	return text.JoinFirst(lists.Map(list, T.String), 3, ",")
}

// RelativeTime returns "in 5 min", "5 min ago", or a dash for the zero time.
func RelativeTime(now, t time.Time) string {
	switch {
	case t.IsZero():
		return "-"
	case t.Before(now):
		return Ago(now, t) + " ago"
	}
	return "in " + Ago(t, now)
}

// OriginText formats an origin as FILE:LINE.
func OriginText(o api.Origin) string {
	return cmp.Or(schema.Place{File: o.File, Line: o.Line}.String(), "-")
}

// Table is a writer that aligns the cells between tabs. Its text is complete only after Flush.
type Table struct {
	cells *tabwriter.Writer
	out   *bufio.Writer // tabwriter writes each cell and each gap by itself
}

// NewTable returns a Table that writes to w.
func NewTable(w io.Writer) Table {
	out := bufio.NewWriter(w)
	return Table{cells: tabwriter.NewWriter(out, 0, 8, 2, ' ', 0), out: out}
}

func (t Table) Write(text []byte) (int, error) { return t.cells.Write(text) }

// Flush writes the remaining text. Lines that follow are aligned as a new table.
func (t Table) Flush() error { return cmp.Or(t.cells.Flush(), t.out.Flush()) }

// WriteOmitted ends a list that was cut, if omitted is positive.
func WriteOmitted(w io.Writer, indent string, omitted int) (err error) {
	if omitted > 0 {
		_, err = Printf(w, "%sand %d more (use -o json to list all)\n", indent, omitted)
	}
	return err
}
