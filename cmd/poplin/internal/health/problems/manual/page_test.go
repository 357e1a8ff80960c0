package manual

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"text/template"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/lists"
)

var update = flag.Bool("update", false, "rewrite docs/reference/problems.md")

func TestProblemsPage(t *testing.T) {
	const path = "../../../../../../docs/reference/problems.md"

	want := formatPage(t)
	if *update {
		must(t, os.WriteFile(path, []byte(want), 0o644))
	}

	got, err := os.ReadFile(path)
	must(t, err)
	if string(got) != want {
		t.Error("docs/reference/problems.md is out of date: run go test ./cmd/poplin/internal/health/problems/manual -update")
	}
}

// section is one topic of the page.
type section struct {
	Title string
	// Entries have their texts in Markdown.
	Entries []Entry
	// Serious are the warnings that are alerts.
	Serious []record.ProblemCode
}

// group has the entries of a section that have one severity.
type group struct {
	Title   string
	Entries []Entry
}

// severities has the order of the groups, with the title for each result of describeSeverity.
var severities = []struct{ description, title string }{
	{"critical", "Critical"},
	{"critical, but no alert, because it sums up alerts", "Critical, but no alert"},
	{"either critical or a warning", "Critical or a warning"},
	{"warning, and an alert", "Warnings that are alerts"},
	{"warning", "Warnings"},
}

// Groups splits the entries by severity. The template calls it.
func (s section) Groups() ([]group, error) {
	var groups []group
	left := len(s.Entries)

	for _, severity := range severities {
		entries := lists.Filter(s.Entries, func(e Entry) bool { return e.describeSeverity() == severity.description })
		if len(entries) > 0 {
			groups = append(groups, group{severity.title, entries})
			left -= len(entries)
		}
	}

	if left > 0 {
		return nil, fmt.Errorf("%s has a severity that severities lacks", s.Title)
	}
	return groups, nil
}

// titles has the order of the sections.
var titles = []string{
	"Documents and updates", "Removed nodes and clients", "The host", "Other nodes", "Pods and containers", "Services and DNS",
	"HTTP routes", "Compose projects", "Notifications",
}

// fromReference corrects the links of the catalog, which start in docs, for a page in docs/reference.
var fromReference = strings.NewReplacer("](reference/", "](", "](", "](../")

// formatPage returns docs/reference/problems.md. The codes of a group are in alphabetical order.
func formatPage(t *testing.T) string {
	sections := make([]section, len(titles))
	for _, code := range Codes() {
		e, err := Lookup(code)
		must(t, err)

		var title string
		title, e.Meaning, e.Remedy = e.Code.Describe()
		e.Meaning = fromReference.Replace(e.Meaning)
		e.Remedy = fromReference.Replace(e.Remedy)

		i := slices.Index(titles, title)
		if i < 0 {
			t.Fatalf("add the topic %q to titles", title)
		}

		s := &sections[i]
		s.Title = title
		s.Entries = append(s.Entries, e)
		if e.Alert && e.Severity == string(record.SeverityWarning) {
			s.Serious = append(s.Serious, e.Code)
		}
	}

	functions := template.FuncMap{"links": formatLinks}
	page, err := template.New("page.tmpl").Funcs(functions).ParseFiles("testdata/page.tmpl")
	must(t, err)

	var b strings.Builder
	must(t, page.Execute(&b, sections))
	return b.String()
}

func formatLinks(codes []record.ProblemCode) string {
	var links []string
	for _, code := range codes {
		links = append(links, fmt.Sprintf("[`%s`](#%[1]s)", code))
	}
	return strings.Join(links, ", ")
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
