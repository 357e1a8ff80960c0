// Package manual generates the man pages of the packages. Only tests import it, so that no program contains the generator.
package manual

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// Write writes the pages of a program to the directory in POPLIN_TEST_MANUAL, or to a temporary one.
// The test fails unless the program's own page has a summary and the wanted parts.
func Write(t *testing.T, root *cobra.Command, wanted ...string) {
	t.Helper()
	dir := cmp.Or(os.Getenv("POPLIN_TEST_MANUAL"), t.TempDir())

	root.InitDefaultVersionFlag()
	if root.HasSubCommands() {
		root.Use = root.Name() + " COMMAND"
	}
	prepare(root)

	if err := doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Poplin", Manual: "Poplin Manual"}, dir); err != nil {
		t.Fatal(err)
	}

	page, err := os.ReadFile(filepath.Join(dir, root.Name()+".1"))
	if err != nil {
		t.Fatal(err)
	}

	if root.Short == "" {
		t.Error("the page has no summary for whatis(1)")
	}
	for _, part := range wanted {
		if !strings.Contains(string(page), part) {
			t.Errorf("the page lacks %q:\n%s", part, page)
		}
	}
}

// prepare protects the tables in the help of all commands. The generator reads Markdown, which would join their lines.
func prepare(c *cobra.Command) {
	c.DisableAutoGenTag = true

	paragraphs := strings.Split(c.Long, "\n\n")
	for i, p := range paragraphs {
		if strings.Contains("\n"+p, "\n  ") {
			paragraphs[i] = "```\n" + strings.Trim(p, "\n") + "\n```\n"
		}
	}
	c.Long = strings.Join(paragraphs, "\n\n")

	for _, sub := range c.Commands() {
		prepare(sub)
	}
}
