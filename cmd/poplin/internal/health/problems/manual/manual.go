// Package manual explains the codes of problems, for `poplin explain problem`. Its test writes docs/reference/problems.md from the
// same entries. It needs no daemon, and runs on every system.
package manual

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/parser"
)

// Entry is what the manual says about one code. Its texts are plain text.
type Entry struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`

	Code record.ProblemCode `json:"code"`
	// Severity is "warning", "critical", or "either" if it depends on a condition that Meaning describes.
	Severity string `json:"severity"`
	// Alert says that the problem is an alert. With the severity "either", it is one only while it is critical.
	Alert   bool   `json:"alert"`
	Meaning string `json:"meaning"`
	Remedy  string `json:"remedy"`
	// Causes are the problems that explain this one while they are critical. Status then omits it.
	Causes []record.ProblemCode `json:"causes,omitempty"`
	// Page is the place of the entry in the docs.
	Page string `json:"page"`
}

// either is the severity of a code whose producer decides whether it is critical.
const either = "either"

// Codes returns all codes, sorted.
func Codes() []string {
	return lists.Map(record.ProblemCodes(), nameOf)
}

func nameOf(code record.ProblemCode) string { return string(code) }

// Lookup returns the entry of a code. The error for an unknown code suggests a similar one.
func Lookup(name string) (Entry, error) {
	code := record.ProblemCode(name)
	_, meaning, remedy := code.Describe()
	if meaning == "" {
		advice := cmp.Or(parser.DidYouMean(name, Codes()), "; docs/reference/problems.md lists the codes of this release")
		if found := lists.Filter(Codes(), func(c string) bool { return slices.Contains(strings.Split(c, "-"), name) }); found != nil {
			advice = "; codes with that word: " + strings.Join(found, ", ")
		}
		return Entry{}, fmt.Errorf("unknown problem code %q%s", name, advice)
	}

	mildest := record.Problem{Code: code}.WithSeverity()
	worst := record.Problem{Code: code, Critical: true}.WithSeverity()
	severity := string(worst.Severity())
	if mildest != worst {
		severity = either
	}

	return Entry{
		APIVersion: api.APIVersion, Kind: "ProblemExplanation",
		Code: code, Severity: severity, Alert: worst.IsAlert(),
		Meaning: withoutLinks(meaning), Remedy: withoutLinks(remedy),
		Causes: causesOf(code), Page: "docs/reference/problems.md#" + name,
	}, nil
}

// causesOf returns the other codes that explain a code.
func causesOf(effect record.ProblemCode) []record.ProblemCode {
	return lists.Filter(record.ProblemCodes(), func(code record.ProblemCode) bool {
		return code != effect && (record.Problem{Code: code, Critical: true}).Explains(effect)
	})
}

// withoutLinks replaces each link of Markdown with its text and the path of its page.
func withoutLinks(markdown string) string {
	return regexp.MustCompile(`\[([^\]]+)\]\(([^)]+)\)`).ReplaceAllString(markdown, "$1 (docs/$2)")
}

// WriteText writes the entry for a terminal.
func (e Entry) WriteText(w io.Writer) error {
	causes := lists.Map(e.Causes, nameOf)

	text := formatField("Problem:", string(e.Code)) +
		formatField("Severity:", e.describeSeverity()) +
		formatField("Meaning:", e.Meaning) +
		formatField("Remedy:", e.Remedy) +
		formatField("Causes:", strings.Join(causes, ", ")) +
		formatField("See:", e.Page)

	_, err := io.WriteString(w, text)
	return err
}

// describeSeverity returns the severity, and whether the problem is an alert if that does not follow from the severity.
func (e Entry) describeSeverity() string {
	switch {
	case e.Severity == either:
		return "either critical or a warning"
	case e.Severity == string(record.SeverityWarning) && e.Alert:
		return "warning, and an alert"
	case e.Severity == string(record.SeverityCritical) && !e.Alert:
		return "critical, but no alert, because it sums up alerts"
	}
	return e.Severity
}

// The columns of the text.
const (
	labelWidth = 10
	lineWidth  = 80
)

// formatField returns a label and its wrapped text, or "" if the text is empty. A command in backticks stays
// on one line, so that it can be copied.
func formatField(label, text string) string {
	var lines []string
	for _, word := range regexp.MustCompile("(?:`[^`]*`|\\S)+").FindAllString(text, -1) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(word) <= lineWidth-labelWidth {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}

	var b strings.Builder
	for _, line := range lines {
		fmt.Fprintf(&b, "%-*s%s\n", labelWidth, label, line)
		label = ""
	}
	return b.String()
}
