package plan

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	policies "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// maxLine limits a line of a comment, in characters. With the limits of lines, it keeps the comment below the limits of forges.
const maxLine = 400

// WriteMarkdown prints a plan as a comment for a pull request, worst first.
func WriteMarkdown(w io.Writer, p api.Plan, verbose bool) error {
	var b strings.Builder
	display.Printf(&b, "### Poplin: %s\n", cmp.Or(countConsequences(p), "no changes"))

	if p.HeldBack != "" {
		display.Printf(&b, "\n**Nodes will hold this revision back:** %s\n", codeSpan(p.HeldBack))
	}
	if text := howApplied(p.Rollout); text != "" {
		display.Printf(&b, "\n%s\n", text)
	}

	var problems []string
	for _, c := range append(p.Conflicts, p.Problems...) {
		problems = append(problems, c.What+"; "+c.Remedy)
	}

	writeList(&b, "Errors", lists.Map(p.Errors, schema.Diagnostic.String), verbose)
	for _, s := range sectionsOf(p.Consequences, verbose) {
		writeList(&b, s.title, s.lines, true)
	}
	writeList(&b, "Open connections that the policies would deny", policies.ConnectionLines(p.OpenConnections), verbose)
	writeList(&b, "Problems", problems, verbose)
	writeList(&b, "Notes", p.Notes, verbose)

	display.Printf(&b, "\nFrom %s to %s.", codeSpan(cmp.Or(p.From, "no documents")), codeSpan(p.Revision))
	if p.Node != "" && len(p.Operations) > 0 {
		display.Printf(&b, " On %s: %d to add, %d to change, %d to delete.", codeSpan(p.Node), p.Summary.Add, p.Summary.Change, p.Summary.Delete)
	}

	_, err := io.WriteString(w, b.String()+"\n")
	return err
}

// writeInvalidMarkdown prints the errors of documents as a comment.
func writeInvalidMarkdown(w io.Writer, diagnostics []schema.Diagnostic, verbose bool) {
	var lines []string
	for _, d := range diagnostics {
		if d.Severity == schema.Error {
			lines = append(lines, d.String())
		}
	}

	fmt.Fprintln(w, "### Poplin: nodes would reject these documents")
	writeList(w, "Errors", lines, verbose)
}

func writeList(w io.Writer, title string, lines []string, whole bool) {
	if len(lines) == 0 {
		return
	}

	display.Printf(w, "\n**%s**\n\n", title)
	for i, line := range lines {
		if i == MaxConsequences && !whole {
			display.Printf(w, "- and %d more\n", len(lines)-i)
			return
		}
		display.Printf(w, "- %s\n", codeSpan(line))
	}
}

// codeSpan returns text as inline code. Only there do forges make no links, mentions, images or HTML of
// it; backslashes do not stop all of these.
func codeSpan(text string) string {
	runes := []rune(schema.Printable(text))
	if len(runes) > maxLine {
		runes = append(runes[:maxLine], '…')
	}
	text = string(runes)

	fence := "`"
	for strings.Contains(text, fence) {
		fence += "`"
	}
	if len(fence) > 1 || text == "" {
		text = " " + text + " "
	}
	return fence + text + fence
}
