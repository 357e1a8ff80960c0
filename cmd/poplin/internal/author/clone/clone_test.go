package clone

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

// functions are for the scripts of the tests.
const functions = `
commit() { git add --all; git -c user.name=Ada -c user.email=ada@example.com commit -qm change; }
submodule() { git init -q "$1"; (cd "$1"; touch "$2"; commit); commit; }
`

// TestMain keeps the configuration of the user and of the machine away from git.
func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "GIT_") {
			os.Unsetenv(name)
		}
	}

	os.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	os.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	m.Run()
}

// newClone commits the directory net of a new repository, runs a script in it, and reads it.
func newClone(t *testing.T, script string) source.Tree {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.Command("sh", "-ec", functions+"git init -q; mkdir net; cd net; touch a.yaml; commit\n"+script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	tree, err := Read(t.Context(), filepath.Join(dir, "net"))
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

func TestWarnings(t *testing.T) {
	advice := func(file, message string) schema.Diagnostic {
		return schema.Diagnostic{Severity: schema.Warning, File: file, Width: 1, Message: message, Advisory: true}
	}
	list := func(all ...schema.Diagnostic) schema.Diagnostics { return all }
	const shared = "mkdir ../c; touch ../c/b.yaml; ln -s ../c; commit"
	const lfs = "echo '*.png filter=lfs\nb.yaml filter=lfs' >../.gitattributes; touch b.yaml c.png ../d.png; commit"

	for script, want := range map[string]schema.Diagnostics{
		":": nil,
		"echo edited >a.yaml; touch b.yaml; git add b.yaml":    nil,
		"touch notes.txt .hidden.yaml ../outside.yaml":         nil,
		"echo b.yaml >.poplinignore; commit; touch b.yaml":     nil,
		"submodule ../outside x.yaml":                          nil,
		"rm -rf ../.git; touch b.yaml":                         nil,
		"rm -rf ../.git; git init -q; git add .; >b.yaml":      nil,
		"git rm -q --cached a.yaml":                            nil,
		"echo '* filter=format' >.gitattributes; commit":       nil,
		"mkdir d; touch d/b.yaml":                              list(advice("d/b.yaml", isUntracked)),
		"echo b.yaml >.poplinignore":                           list(advice(".poplinignore", isUntracked)),
		"git init -q d; touch d/b.yaml":                        list(advice("d/b.yaml", isUntracked)),
		"echo '*b.yaml' >../.gitignore; >:b.yaml; >c.yaml":     list(advice(":b.yaml", isIgnored), advice("c.yaml", isUntracked)),
		"submodule shared x.yaml":                              list(advice("shared", isSubmodule)),
		"submodule .s x.yaml; ln -s .s/x.yaml .; commit":       list(advice(".s", isSubmodule)),
		"submodule theme style.css":                            list(advice("theme", isSubmodule)),
		"submodule shared x.yaml; rm -rf shared/* shared/.g*":  list(advice("shared", isSubmodule)),
		"ln -s a.yaml b.yaml; commit":                          nil,
		"ln -s a.yaml b.yaml":                                  list(advice("b.yaml", isUntracked)),
		"mkdir .d; >.d/b.yaml; >.d/c.yaml; ln -s .d d; commit": nil,
		"ln -s b.txt b.yaml; commit; >b.txt":                   list(advice("b.txt", isUntracked)),
		"ln -s $PWD/a.yaml b.yaml; commit":                     list(advice("b.yaml", leavesTree)),
		"ln -s ../net/a.yaml b.yaml; commit":                   list(advice("b.yaml", leavesTree)),

		shared:                                                nil,
		shared + "; submodule ../other x.yaml":                nil,
		shared + "; touch ../c/new.yaml":                      list(advice("../c/new.yaml", isUntracked)),
		shared + "; submodule ../c/sub x.yaml":                list(advice("../c/sub", isSubmodule)),
		shared + "; >../c/i.yaml; echo i.yaml >../.gitignore": list(advice("../c/i.yaml", isIgnored)),

		lfs:                            list(advice("b.yaml", isInLFS), advice("c.png", isInLFS)),
		lfs + "; echo content >b.yaml": list(advice("b.yaml", isInLFS), advice("c.png", isInLFS)),

		"git config filter.crypt.clean 'tr a x'; echo 'b.* filter=crypt' >.gitattributes; echo ab >b.yaml; commit": list(
			advice("b.yaml", fmt.Sprintf(isFiltered, "crypt"))),
	} {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			if diff := cmp.Diff(want, Warnings(t.Context(), newClone(t, script))); diff != "" {
				t.Errorf("%s (-want +got):\n%s", script, diff)
			}
		})
	}
}

// Where case matters, a hard link makes both names one file.
func TestNamesThatDifferInCase(t *testing.T) {
	const track = `git -c core.ignoreCase=false update-index --add --cacheinfo "100644,$(git hash-object a.yaml),net/A.yaml"; `

	got := Warnings(t.Context(), newClone(t, track+"[ -e A.yaml ] || ln a.yaml A.yaml"))
	if len(got) != 2 || got[0].Message != isMerged || got[1].Message != isMerged {
		t.Errorf("one file: %v", got)
	}

	if got := Warnings(t.Context(), newClone(t, "touch A.yaml b.yaml; commit")); got != nil {
		t.Errorf("distinct files: %v", got)
	}
}

func TestManyWarnings(t *testing.T) {
	got := Warnings(t.Context(), newClone(t, "for n in $(seq 100); do touch $n.yaml; done"))
	if len(got) != maxListed || got.Warnings() != 100 {
		t.Errorf("%d warnings: %v", got.Warnings(), got)
	}
}

func TestWithoutGit(t *testing.T) {
	tree := newClone(t, "touch b.yaml")
	t.Setenv("PATH", t.TempDir())
	if got := Warnings(t.Context(), tree); got != nil {
		t.Error(got)
	}
}

func TestInAHookOfAnotherRepository(t *testing.T) {
	tree := newClone(t, "touch b.yaml")
	t.Setenv("GIT_DIR", ".")
	t.Setenv("GIT_INDEX_FILE", "none")
	if got := Warnings(t.Context(), tree); len(got) != 1 {
		t.Error(got)
	}
}

func TestOfAnotherUser(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root, for chown")
	}

	t.Setenv("SUDO_UID", "0")
	if got := Warnings(t.Context(), newClone(t, "touch b.yaml; chown -R 12345 ..")); got != nil {
		t.Error(got)
	}
}

func TestStartsNoConfiguredProgram(t *testing.T) {
	tree := newClone(t, `touch b.yaml; echo '* filter=x' >.gitattributes
		printf '#!/bin/sh\ntouch "%s/started"\n' "$PWD" >program; chmod +x program
		for key in core.fsmonitor core.pager filter.x.clean filter.x.process; do git config $key "$PWD/program"; done`)

	if got := Warnings(t.Context(), tree); len(got) != 1 {
		t.Error(got)
	}
	if _, err := os.Stat(filepath.Join(tree.Root, "started")); err == nil {
		t.Error("git has started a program of the repository")
	}
}
