package validate

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
)

// The escapes of GitHub's workflow commands, for a message and for the value of a property.
var (
	escapeMessage  = strings.NewReplacer("%", "%25")
	escapeProperty = strings.NewReplacer("%", "%25", ":", "%3A", ",", "%2C")
)

// WriteAnnotations prints the diagnostics of a directory as commands of GitHub Actions, which shows them at
// their lines. Each message names its place too, because the log does not, and Gitea shows only the log.
func WriteAnnotations(w io.Writer, dir string, diagnostics schema.Diagnostics) {
	prefix := pathInWorkspace(dir)

	for _, d := range diagnostics {
		properties := []string{"title=Poplin"}
		if d.File != "" && dir != "-" {
			d.File = filepath.Join(prefix, d.File)
			properties = append(properties, "file="+escapeProperty.Replace(d.File))
		}
		if d.Line > 0 && dir != "-" {
			properties = append(properties, fmt.Sprintf("line=%d,endLine=%[1]d,col=%d,endColumn=%d", d.Line, d.Column, d.Column+d.Width-1))
		}

		display.Printf(w, "::%s %s::%s\n", d.Severity, strings.Join(properties, ","), escapeMessage.Replace(d.WithoutSeverity()))
	}
}

// pathInWorkspace returns a directory relative to the root of the job's checkout, or else to the working directory.
func pathInWorkspace(dir string) string {
	root, rootErr := filepath.Abs(os.Getenv("GITHUB_WORKSPACE"))
	full, dirErr := filepath.Abs(dir)

	if relative, err := filepath.Rel(root, full); rootErr == nil && dirErr == nil && err == nil && filepath.IsLocal(relative) {
		return relative
	}
	return dir
}
