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
	for _, d := range diagnostics {
		properties := []string{"title=Poplin"}
		if d.File != "" && dir != "-" {
			d.File = pathInWorkspace(filepath.Join(dir, d.File))
			properties = append(properties, "file="+escapeProperty.Replace(d.File))
		}
		if d.Line > 0 && dir != "-" {
			properties = append(properties, fmt.Sprintf("line=%d,endLine=%[1]d,col=%d,endColumn=%d", d.Line, d.Column, d.Column+d.Width-1))
		}

		display.Printf(w, "::%s %s::%s\n", d.Severity, strings.Join(properties, ","), escapeMessage.Replace(d.WithoutSeverity()))
	}
}

// pathInWorkspace returns a file relative to the root of the job's checkout, or else to the working directory.
// It resolves symbolic links, because GitHub knows a shared file only by its own path.
func pathInWorkspace(file string) string {
	root, rootErr := realPath(os.Getenv("GITHUB_WORKSPACE"))
	full, fileErr := realPath(file)

	if relative, err := filepath.Rel(root, full); rootErr == nil && fileErr == nil && err == nil && filepath.IsLocal(relative) {
		return relative
	}
	return file
}

// realPath returns an absolute path, without symbolic links if it exists.
func realPath(name string) (string, error) {
	full, err := filepath.Abs(name)
	if resolved, err := filepath.EvalSymlinks(full); err == nil {
		full = resolved
	}
	return full, err
}
