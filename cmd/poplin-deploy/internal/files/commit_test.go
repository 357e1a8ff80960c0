package files

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/overlay/durable"
)

// TestMain sets a umask that would make files unreadable for containers.
func TestMain(m *testing.M) {
	syscall.Umask(0o077)
	os.Exit(m.Run())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t *testing.T, want, got T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Fatalf("-want +got:\n%s", diff)
	}
}

func refused(t *testing.T, err error, what string) {
	t.Helper()
	e, ok := errors.AsType[deploy.Error](err)
	if !ok || !strings.Contains(e.What, what) || e.Remedy == "" || strings.Contains(e.What, "hunter2") {
		t.Fatalf("got %#v, want a refusal with %q and a remedy", err, what)
	}
}

func shell(t *testing.T, dir, commands string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", commands)
	cmd.Dir = dir

	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", commands, err, out)
	}
	return strings.TrimSpace(string(out))
}

// build creates the files of a tree, which has these words: FILE=CONTENT, EXECUTABLE*CONTENT and LINK>TARGET.
func build(t *testing.T, dir, tree string) map[string]deploy.File {
	t.Helper()
	files := make(map[string]deploy.File)
	for _, word := range strings.Fields(tree) {
		i := strings.IndexAny(word, "=*>")
		path := filepath.Join(dir, word[:i])
		content := strings.ReplaceAll(word[i+1:], "_", " ")
		file := deploy.File{ID: textIDs(content)[0], Mode: map[byte]fs.FileMode{'=': 0o644, '*': 0o755, '>': fs.ModeSymlink}[word[i]]}

		check(t, os.MkdirAll(filepath.Dir(path), 0o755))
		if file.Mode == fs.ModeSymlink {
			file.Target = content
			check(t, os.Symlink(content, path))
		} else {
			check(t, os.WriteFile(path, []byte(content), file.Mode))
		}
		files[word[:i]] = file
	}
	return files
}

// describe is the reverse of build. It shows a FIFO as NAME|.
func describe(t *testing.T, dir string) string {
	t.Helper()
	var words []string
	check(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		check(t, err)
		info, err := d.Info()
		check(t, err)

		switch d.Type() {
		case fs.ModeDir:
		case fs.ModeNamedPipe:
			words = append(words, name+"|")
		case fs.ModeSymlink:
			target, err := os.Readlink(filepath.Join(dir, name))
			check(t, err)
			words = append(words, name+">"+target)
		default:
			content, err := os.ReadFile(filepath.Join(dir, name))
			check(t, err)
			words = append(words, name+map[bool]string{false: "=", true: "*"}[isExecutable(info.Mode())]+string(content))
		}
		return nil
	}))
	return strings.Join(words, " ")
}

// deliver does what `poplin sync` does with a commit.
func deliver(t *testing.T, s *Source, id, tree string) *Commit {
	t.Helper()
	files := build(t, filepath.Join(s.Dir, "revisions", id), tree)
	shell(t, s.Dir, "ln -sfn revisions/"+id+" current")

	content, err := json.Marshal(deploy.Manifest{Version: 1, Commit: id, Signed: true, Files: files, Submodules: []string{"vendor/lib"}})
	check(t, err)
	check(t, durable.Replace(filepath.Join(s.Dir, deploy.ManifestFile), content))

	c, err := s.Commit()
	check(t, err)
	equal(t, id, c.ID)
	return c
}

func TestBlobIDsAreThoseOfGit(t *testing.T) {
	var want []string
	for _, format := range []string{"sha1", "sha256"} {
		want = append(want, shell(t, t.TempDir(), "unset GIT_DIR; git init -q --object-format="+format+"; echo a | git hash-object --stdin"))
	}
	equal(t, want, textIDs("a\n"))
}

func TestSourceTakesOnlySignedCommits(t *testing.T) {
	s := &Source{Dir: t.TempDir()}
	_, err := s.Commit()
	refused(t, err, "no commit")

	for content, what := range map[string]string{
		`{"version":1,"commit":"abc"}`:           "only signed",
		`{"version":2,"signed":true,"files":[]}`: "newer release",
		`hunter2`:                                "damaged",
		`{"version":1,"signed":true,"files":{"../a":{"mode":420}}}`:  "damaged",
		`{"version":1,"signed":true,"files":{"a":{"mode":8389101}}}`: "damaged",
	} {
		check(t, durable.Replace(filepath.Join(s.Dir, deploy.ManifestFile), []byte(content)))
		_, err := s.Commit()
		refused(t, err, what)
	}

	first := deliver(t, s, "one", "a=1")
	if again, _ := s.Commit(); again != first {
		t.Error("an unchanged manifest was read again")
	}
}

func TestListAndCopy(t *testing.T) {
	for name, c := range map[string]struct{ tree, want, refusal string }{
		"plain":                {tree: "p/a=1 p/d/b*2 p.x=3 p2/c=4", want: "a=1 d/b*2"},
		"path is a link":       {tree: "p>q/r q>s s/r/a=1", want: "a=1"},
		"inner links":          {tree: "p/a=1 p/d/l>../a p/m>data", want: "a=1 d/l>../a m>data"},
		"foreign links":        {tree: "p/a>/q p/b>../../q p/c>../none q=1", want: "a>/q b>../../q c>../none"},
		"link to a file":       {tree: "p/a>../q q>r r*1", want: "a*1"},
		"link that comes back": {tree: "p/a=1 p/b>../p/a", want: "a=1 b=1"},
		"link to a directory":  {tree: "p/d>../q q/a=1 q/l>a q/m>../r r=2", want: "d/a=1 d/l>a d/m=2"},
		"missing":              {tree: "q/a=1", refusal: "no directory p"},
		"a file":               {tree: "p=1", refusal: "no directory p"},
		"path leaves":          {tree: "p>.. a=1", refusal: "no directory p"},
		"loop of links":        {tree: "p>q q>p", refusal: "back to itself"},
		"loop of directories":  {tree: "p/a>../q q/b>../p", refusal: "back to itself"},
		"submodule below":      {tree: "p>vendor", refusal: "submodule vendor/lib"},
		"link into submodule":  {tree: "p/a>../vendor/lib/a", refusal: "submodule vendor/lib"},
		"LFS":                  {tree: "p/a=version_https://git-lfs.github.com/spec/v1", refusal: "Git LFS"},
		"Latin-1":              {tree: "p/\xe4=1", refusal: "not UTF-8"},
	} {
		t.Run(name, func(t *testing.T) {
			commit := deliver(t, &Source{Dir: t.TempDir()}, "one", c.tree)
			dir := filepath.Join(t.TempDir(), "copy")
			err := commit.Copy("p", dir)
			if c.refusal != "" {
				refused(t, err, c.refusal)
				return
			}

			check(t, err)
			equal(t, c.want, describe(t, dir))
			equal(t, "", shell(t, dir, "find . ! -type l ! -perm 644 ! -perm 755"))

			list, err := commit.List("p")
			check(t, err)
			_, want := version(t, c.want)
			equal(t, want, list)
		})
	}
}

func TestCopyDistrustsTheCheckout(t *testing.T) {
	for _, change := range []string{"echo hunter2 >d/a", "rm d/a", "rm d/a; mkfifo d/a", "mv d/a b; ln -s ../b d/a", "mv d e; ln -s e d"} {
		s := &Source{Dir: t.TempDir()}
		commit := deliver(t, s, "one", "p/d/a=1 p/z=2")
		shell(t, s.Dir+"/current/p", change)

		parent := t.TempDir()
		refused(t, commit.Copy("p", parent+"/copy"), "p/d/a is not as in the commit")
		equal(t, "", shell(t, parent, "ls"))
	}
}

func TestCopyAfterANewerCommit(t *testing.T) {
	s := &Source{Dir: t.TempDir()}
	commit := deliver(t, s, "one", "p/a=1 q/a=1")
	deliver(t, s, "two", "p/a=2 q/a=1 q/b=2")

	dir := t.TempDir()
	equal(t, true, errors.Is(commit.Copy("p", dir), ErrSuperseded))
	check(t, commit.Copy("q", dir))
	equal(t, true, errors.Is(commit.Copy("q", dir), fs.ErrExist))
	equal(t, "a=1", describe(t, dir))
}
