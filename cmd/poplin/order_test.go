package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/poplin-net/poplin/schema/lists"
)

// floors has the line of each folder of cmd/poplin/internal in the first picture of ARCHITECTURE.md.
var floors = sync.OnceValues(func() (map[string]int, error) {
	page, err := os.ReadFile("../../ARCHITECTURE.md")
	_, picture, _ := strings.Cut(string(page), "\n  internal/")
	picture, _, _ = strings.Cut(picture, "```")

	lines := map[string]int{}
	for i, folders := range regexp.MustCompile(`(?m)^    (\w+/ ?)+`).FindAllString(picture, -1) {
		for folder := range strings.FieldsSeq(folders) {
			lines[strings.TrimSuffix(folder, "/")] = i
		}
	}
	return lines, err
})

// folderOf returns the folder of cmd/poplin/internal that has a package, or "".
func folderOf(pkg string) string {
	rest, isInside := strings.CutPrefix(pkg, internal)
	if !isInside {
		return ""
	}

	folder, _, _ := strings.Cut(rest, "/")
	return folder
}

// checkOrder returns an error if an import leads to another folder of cmd/poplin/internal that is not on a lower line.
func checkOrder(pkg, imported string) error {
	lines, err := floors()
	from, to := folderOf(pkg), folderOf(imported)

	switch {
	case err != nil:
		return err
	case to == "" || from == to || pkg == "cmd/poplin":
		return nil
	case from == "" || lines[to] <= lines[from]:
		return fmt.Errorf("%s imports %s: a folder imports only those below it in ARCHITECTURE.md", pkg, imported)
	}
	return nil
}

// TestOrderHasAllFolders checks that ARCHITECTURE.md shows the folders that exist, and that only api is outside of them.
func TestOrderHasAllFolders(t *testing.T) {
	t.Parallel()
	lines, err := floors()
	must(t, err)

	existing := map[string]bool{}
	for _, p := range listPackages(t) {
		switch name := p.name(); {
		case folderOf(name) != "":
			existing[folderOf(name)] = true
		case strings.HasPrefix(name, "cmd/poplin/") && name != "cmd/poplin/api":
			t.Errorf("%s belongs into %s", name, internal)
		}
	}

	if shown, want := slices.Sorted(maps.Keys(lines)), slices.Sorted(maps.Keys(existing)); !slices.Equal(shown, want) {
		t.Errorf("ARCHITECTURE.md shows %v, but the folders are %v", shown, want)
	}
}

// TestDaemonNamesListedSubjectsOnce checks that no other file of the daemon imports a package of a subject in its list.
func TestDaemonNamesListedSubjectsOnce(t *testing.T) {
	t.Parallel()
	const list = "internal/daemon/subjects.go"

	listed := lists.Without(subjectsImportedBy(t, list), []string{"contract"})
	if !slices.Contains(listed, "firewall") {
		t.Fatalf("%s has only %v", list, listed)
	}

	files, err := filepath.Glob("internal/daemon/*.go")
	must(t, err)
	for _, file := range files {
		if file == list || strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, subject := range subjectsImportedBy(t, file) {
			if slices.Contains(listed, subject) {
				t.Errorf("%s imports the subject %s: add to package contract what the daemon needs from it", file, subject)
			}
		}
	}
}

// subjectsImportedBy returns the folders below subjects from which a file imports packages.
func subjectsImportedBy(t *testing.T, path string) (folders []string) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
	must(t, err)

	for _, spec := range file.Imports {
		if _, rest, found := strings.Cut(strings.Trim(spec.Path.Value, `"`), internal+"subjects/"); found {
			folder, _, _ := strings.Cut(rest, "/")
			folders = append(folders, folder)
		}
	}
	return folders
}
