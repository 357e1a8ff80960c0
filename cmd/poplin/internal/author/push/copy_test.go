package push

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// inClone returns a clone in which a script has run after the files were written.
func inClone(t *testing.T, all files, script string) string {
	t.Helper()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)

	c := exec.Command("sh", "-ec", `commit() { git add --all; git -c user.name=A -c user.email=a@example.com commit -qm C; }
		git init -q; `+script)
	c.Dir = write(t, t.TempDir(), all)
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return c.Dir
}

func copyOf(t *testing.T, dir string) *Copy {
	t.Helper()
	c, err := NewCopy(t.Context(), dir, t.TempDir())
	must(t, err)
	return c
}

func TestSendsNothingThatGitIgnores(t *testing.T) {
	const patterns = ".env\nlocal.yaml\n/out/\n"
	all := files{
		".gitignore": patterns, ".env": "secret", "local.yaml": "1", "a.yaml": "1", "sub/.gitignore": "*.key", "sub/a.key": "secret",
		"out/b.yaml": "1", "out/.gitignore": "*.key", "out/b.key": "secret",
	}
	want := files{".gitignore": patterns, "a.yaml": "1", "sub/.gitignore": "*.key"}

	for name, dir := range map[string]string{
		"no clone":  write(t, t.TempDir(), all),
		"no commit": inClone(t, all, ""),
		"edited":    inClone(t, all, "echo >deleted.yaml; commit; rm deleted.yaml"),
	} {
		c := copyOf(t, dir)
		expectFiles(t, c.Dir, want)
		if !slices.Equal(c.Omitted, []string{"local.yaml", "out/b.yaml"}) {
			t.Errorf("%s: omitted %q", name, c.Omitted)
		}

		expectFiles(t, copyOf(t, dir+"/out").Dir, files{"b.yaml": "1", ".gitignore": "*.key"})
	}
}

func TestSendsNothingIfGitFails(t *testing.T) {
	dir := inClone(t, files{"a.yaml": "1"}, "commit; echo damaged >.git/index")
	if _, err := NewCopy(t.Context(), dir, t.TempDir()); err == nil || !strings.Contains(err.Error(), "cannot tell which files") {
		t.Errorf("got %v", err)
	}
}

func TestRefusesSparseCheckout(t *testing.T) {
	dir := inClone(t, files{"a/a.yaml": "1", "b/policy.yaml": "1"}, "commit; git sparse-checkout set a")
	if _, err := NewCopy(t.Context(), dir, t.TempDir()); err == nil || !strings.Contains(err.Error(), "sparse checkout lacks") {
		t.Errorf("got %v", err)
	}
}

func TestFindClone(t *testing.T) {
	all := files{"repo/.git/HEAD": "", "repo/network/a.yaml": "", "config": "-> repo/network"}
	dir, err := filepath.EvalSymlinks(write(t, t.TempDir(), all))
	must(t, err)

	if got := FindClone(dir + "/config"); got != dir+"/repo" {
		t.Errorf("got %q", got)
	}
}

func TestSendsInnerClones(t *testing.T) {
	dir := inClone(t, files{"in/.gitignore": "*.key", "in/a.key": "secret", "in/a.yaml": "1"}, "cd in; git init -q; commit")
	expectFiles(t, copyOf(t, dir).Dir, files{"in/.gitignore": "*.key", "in/a.yaml": "1"})
}

func TestReplacesLinks(t *testing.T) {
	dir := inClone(t, files{
		".gitignore": "*.key", "common/a.yaml": "1", "common/a.key": "secret", "common/b.yaml": "-> ../base/b.yaml", "base/b.yaml": "2",
		"prod/common": "-> ../common", "prod/c.yaml": "-> ../base/b.yaml", "prod/www/a": "3", "prod/www2": "-> www", "prod/www-old": "4",
	}, "commit; git rev-parse HEAD >.git/commit")

	commit, err := os.ReadFile(dir + "/.git/commit")
	must(t, err)

	want := files{"common/a.yaml": "1", "common/b.yaml": "2", "c.yaml": "2", "www/a": "3", "www2/a": "3", "www-old": "4"}
	want[".revision"] = string(commit)
	expectFiles(t, copyOf(t, dir+"/prod").Dir, want)

	// The commit is no name for an edited target.
	write(t, dir, files{"common/a.yaml": "edited"})
	want["common/a.yaml"] = "edited"
	delete(want, ".revision")
	expectFiles(t, copyOf(t, dir+"/prod").Dir, want)
}

func TestRefusesLinks(t *testing.T) {
	outside := write(t, t.TempDir(), files{"a.yaml": "1"})
	dir := inClone(t, files{".gitignore": "*.key\nprivate/", "common/a.yaml": "1", "prod/own.key": "secret", "private/a": "secret"},
		"commit; echo >common/new.yaml; echo >a.key")

	for target, want := range map[string]string{
		outside:          "absolute or leaves",
		"../a.key":       "ignored by git",
		"../common":      "new.yaml, which git does not track",
		"../private":     "ignored by git",
		"own.key":        "ignored by git",
		"../.git/config": "of .git",
		"../.git":        "of .git",
		"none":           "is missing",
		"link":           "leads back to itself",
		".":              "leads back to itself",
	} {
		write(t, dir, files{"prod/link": "-> " + target})
		if _, err := NewCopy(t.Context(), dir+"/prod", t.TempDir()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", target, err, want)
		}
		must(t, os.Remove(dir+"/prod/link"))
	}
}

//gate:norace It runs in one goroutine, and takes long with the race detector.
func TestLimitsOfACopy(t *testing.T) {
	doubling := files{"0/a": ""}
	for i := 1; i < 30; i++ {
		doubling[fmt.Sprint(i, "/a")] = fmt.Sprint("-> ../", i-1)
		doubling[fmt.Sprint(i, "/b")] = fmt.Sprint("-> ../", i-1)
	}

	large := write(t, t.TempDir(), files{"image": ""})
	must(t, os.Truncate(filepath.Join(large, "image"), maxBytes+1))

	for dir, want := range map[string]string{write(t, t.TempDir(), doubling): "more than", large: "at most"} {
		if _, err := NewCopy(t.Context(), dir, t.TempDir()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v", err)
		}
	}
}
