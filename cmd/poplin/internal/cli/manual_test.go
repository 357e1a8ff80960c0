package cli

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

var manual = flag.String("manual", "", "directory to which TestManual writes the man pages")

// TestManual generates the man pages of the packages. It is a test so that the
// binary does not contain the generator.
func TestManual(t *testing.T) {
	var prepare func(c *cobra.Command)
	prepare = func(c *cobra.Command) {
		c.DisableAutoGenTag = true
		// The generator reads Markdown, which would join the lines of tables.
		paragraphs := strings.Split(c.Long, "\n\n")
		for i, p := range paragraphs {
			if strings.Contains("\n"+p, "\n  ") {
				paragraphs[i] = literalBlock(p)
			}
		}
		c.Long = strings.Join(paragraphs, "\n\n")
		if f := c.Flags().Lookup("node"); f != nil && f.DefValue == defaultNode() {
			f.DefValue = "HOSTNAME"
		}
		for _, sub := range c.Commands() {
			prepare(sub)
		}
	}
	root, dir := newRootCommand(Options{}), cmp.Or(*manual, t.TempDir())
	prepare(root)
	must(t, doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Poplin", Manual: "Poplin Manual"}, dir))
	page, err := os.ReadFile(filepath.Join(dir, "poplin.1"))
	must(t, err)
	for _, want := range []string{"poplin-status(1)", "\n  0  success\n"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("poplin.1 lacks %q:\n%s", want, page)
		}
	}
}
