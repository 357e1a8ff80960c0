package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestPortableImports checks that poplin imports no package of a host on macOS. libraryRules confine the libraries for Linux to those.
func TestPortableImports(t *testing.T) {
	command := exec.Command("go", "list", "-deps", "-f", `{{.ImportPath}} {{join .Imports " "}}`, modulePath+"/cmd/poplin")
	command.Env = append(os.Environ(), "GOOS=darwin", "GOARCH=arm64", "CGO_ENABLED=0")
	command.Stderr = t.Output()
	text, err := command.Output()
	must(t, err)

	for line := range strings.Lines(string(text)) {
		paths := strings.Fields(strings.ReplaceAll(line, modulePath+"/", "./"))
		for _, path := range paths[1:] {
			if name, isOurs := strings.CutPrefix(path, "./"); isOurs && !roleOf(name).isPortable {
				t.Errorf("%s imports %s on macOS: move its types down, or use a file for Linux", paths[0], name)
			}
		}
	}
}
