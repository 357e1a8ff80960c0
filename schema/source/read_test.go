package source

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestRead(t *testing.T) {
	root := t.TempDir()
	for name, content := range (files{
		"b.yaml": "b", "a/x.yml": "x", "a.json": "{}", "README.md": "no", "a/.hidden.yaml": "no",
		".git/config.yaml": "no", "empty.yaml": "", "deep/er/c.yaml": "c",
	}) {
		write(t, content, root, name)
	}
	write(t, "readme", filepath.Dir(root), "readme.txt")
	must(t, os.Symlink("../../readme.txt", filepath.Join(root, "a/readme.txt"))) // allowed, because it is not read
	must(t, os.Symlink("deep", filepath.Join(root, "linked")))
	must(t, os.Symlink(filepath.Join(root, "b.yaml"), filepath.Join(root, "absolute.yaml")))
	tree, err := Read(root)
	must(t, err)
	want := files{
		"b.yaml": "b", "a/x.yml": "x", "a.json": "{}", "empty.yaml": "", "deep/er/c.yaml": "c",
		"linked/er/c.yaml": "c", "absolute.yaml": "b",
	}
	if d := cmp.Diff(want, contents(tree)); d != "" {
		t.Error(d)
	}
	for i := range tree.Files[1:] {
		if tree.Files[i].Path >= tree.Files[i+1].Path {
			t.Errorf("%s before %s", tree.Files[i].Path, tree.Files[i+1].Path)
		}
	}
	if tree.Revision != tree.Digest || !strings.HasPrefix(tree.Digest, "sha256:") {
		t.Errorf("revision %s, digest %s", tree.Revision, tree.Digest)
	}
}

// TestIgnoreFile checks what .poplinignore leaves out, also of what is refused.
func TestIgnoreFile(t *testing.T) {
	root := t.TempDir()
	for name, content := range (files{
		".poplinignore": "# comment\n\ncharts/\n*.values.yaml \n/top.yaml\na/*.json\nout\nfile.yaml/\n",
		"charts/x.yaml": "", "a/charts/x.yaml": "", "a/b.values.yaml": "", "top.yaml": "", "a/b.json": "",
		"a/top.yaml": "a", "a/a/b.json": "b", "file.yaml": "c", "chart.yaml": "d",
	}) {
		write(t, content, root, name)
	}
	must(t, os.Symlink("/", filepath.Join(root, "out")))
	tree, err := Read(root)
	must(t, err)
	if d := cmp.Diff(files{"a/top.yaml": "a", "a/a/b.json": "b", "file.yaml": "c", "chart.yaml": "d"}, contents(tree)); d != "" {
		t.Error(d)
	}
	for _, pattern := range []string{"![a", `a/**\`, "["} {
		write(t, "a\n"+pattern, root, ".poplinignore")
		if _, err := Read(root); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), ".poplinignore: line 2: ") {
			t.Errorf("%s: %v", pattern, err)
		}
	}
	write(t, strings.Repeat("a\n", maxPatterns+1), root, ".poplinignore")
	if _, err := Read(root); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "more than 256 patterns") {
		t.Errorf("many patterns: %v", err)
	}
}

func TestReadErrors(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "empty"), 0o755))
	must(t, os.Symlink("away/far", filepath.Join(dir, "dangling")))
	must(t, os.Symlink("loop", filepath.Join(dir, "loop")))
	write(t, "x", dir, "file")
	for i := range MaxTree/MaxFile + 1 {
		write(t, strings.Repeat("#", MaxFile), dir, "large", fmt.Sprintf("%03d.yaml", i))
	}
	for name, want := range map[string]struct {
		err  error
		text string
	}{
		"gone":     {ErrMissing, "gone does not exist"},
		"gone/too": {ErrMissing, "too does not exist"},
		"dangling": {ErrMissing, "dangling → away/far"},
		"file/x":   {ErrMissing, "x does not exist"},
		"empty":    {ErrEmpty, "no *.yaml"},
		"loop":     {ErrRefused, "too many levels"},
		"file":     {ErrRefused, "is not a folder"},
		"large":    {ErrRefused, "008.yaml: the files together have more than 67108864 bytes"},
	} {
		_, err := Read(filepath.Join(dir, name))
		if !errors.Is(err, want.err) || !strings.Contains(err.Error(), want.text) {
			t.Errorf("%s: %v, want %v with %q", name, err, want.err, want.text)
		}
	}
}

func TestRevision(t *testing.T) {
	dir := t.TempDir()
	repo := filepath.Join(dir, "repo")
	write(t, "a: 1\n", repo, "deploy/a.yaml")
	git := func(args ...string) string { return command(t, repo, "git", args...) }
	git("init", "-q", "-b", "main")
	git("add", "-A")
	git("commit", "-qm", "1")
	hash := git("rev-parse", "HEAD")
	git("worktree", "add", "-q", "--detach", "../worktrees/"+hash)
	git("worktree", "add", "-q", "-b", "side/x", "../worktrees/side")
	git("pack-refs", "--all")
	write(t, "v1.2.3\nmore\n", dir, "named/.revision")
	write(t, "a: 1\n", dir, "named/a.yaml")
	write(t, "evil\x1b[31m\n", dir, "evil/.revision")
	write(t, "a: 1\n", dir, "evil/a.yaml")
	write(t, "a: 1\n", dir, "20260102/a.yaml")
	for link, target := range (files{
		"current": "worktrees/" + hash, "deploy": "current/deploy", "date": "20260102", "short": "4f2c9e1", "4f2c9e1": "named",
	}) {
		must(t, os.Symlink(target, filepath.Join(dir, link)))
	}
	for root, want := range (files{
		"repo": "main@" + hash[:7], "repo/deploy": "main@" + hash[:7], "worktrees/side": "side/x@" + hash[:7],
		"current": hash[:7], "deploy": hash[:7], "named": "v1.2.3", "short": "4f2c9e1",
		"evil": "sha256:", "date": "sha256:",
	}) {
		tree, err := Read(filepath.Join(dir, root))
		must(t, err)
		if got := tree.Label(); got != want && (want != "sha256:" || !strings.HasPrefix(got, want)) {
			t.Errorf("%s: %s, want %s", root, got, want)
		}
	}
}

// TestRevisionNeverLeavesTheTree checks that links out of the tree and invalid
// names give no revision.
func TestRevisionNeverLeavesTheTree(t *testing.T) {
	hash := strings.Repeat("a1", 32)
	for name, test := range map[string]struct {
		files, links files
		want         string
	}{
		"revision":        {files{}, files{".revision": "../secret"}, ""},
		"absolute":        {files{}, files{".revision": "/proc/sys/kernel/ostype"}, ""},
		"inside":          {files{"VERSION": "v1"}, files{".revision": "VERSION"}, "v1"},
		"repository":      {files{}, files{".git": "../repo"}, "x@a1a1a1a"},
		"head":            {files{".git/x": ""}, files{".git/HEAD": "../../secret"}, ""},
		"reference":       {files{".git/HEAD": "ref: refs/heads/x\n", ".git/refs/heads/y": ""}, files{".git/refs/heads/x": "../../../../secret"}, ""},
		"folder":          {files{".git/HEAD": "ref: refs/heads/x\n"}, files{".git/refs": "../../repo/refs"}, ""},
		"packed":          {files{".git/HEAD": "ref: refs/heads/x\n"}, files{".git/packed-refs": "../../repo/packed-refs"}, ""},
		"worktree":        {files{".git": "gitdir: ../repo\n"}, nil, "x@a1a1a1a"},
		"not a worktree":  {files{".git": "gitdir: ../secret\n"}, nil, ""},
		"odd branch":      {files{".git/HEAD": "ref: refs/heads/x\x1b[31m\n", ".git/refs/heads/x\x1b[31m": hash}, nil, "a1a1a1a"},
		"no branch":       {files{".git/HEAD": "ref: refs/heads/a b\n", ".git/refs/heads/a b": hash}, nil, "a1a1a1a"},
		"no hash":         {files{".git/HEAD": "ref: refs/heads/x\n", ".git/refs/heads/x": "secret"}, nil, ""},
		"no revision":     {files{".revision": "two words"}, nil, ""},
		"ordinary branch": {files{".git/HEAD": "ref: refs/heads/fix/ü#1\n", ".git/refs/heads/fix/ü#1": hash}, nil, "fix/ü#1@a1a1a1a"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, hash+"\n", dir, "secret")
			write(t, "ref: refs/heads/x\n", dir, "repo/HEAD")
			write(t, hash+"\n", dir, "repo/refs/heads/x")
			write(t, hash+" refs/heads/x\n", dir, "repo/packed-refs")
			write(t, "a: 1\n", dir, "tree/a.yaml")
			for path, content := range test.files {
				write(t, content, dir, "tree", path)
			}
			for path, target := range test.links {
				must(t, os.Symlink(target, filepath.Join(dir, "tree", path)))
			}
			tree, err := Read(filepath.Join(dir, "tree"))
			must(t, err)
			if test.want == "" {
				test.want = shortRevision(tree.Digest)
			}
			if got := tree.Label(); got != test.want {
				t.Errorf("%s, want %s", got, test.want)
			}
		})
	}
}

// TestOneChangedFileIsOneRead checks that unchanged files come from the cache,
// except for those that may have changed within the granularity of ctime.
func TestOneChangedFileIsOneRead(t *testing.T) {
	root := t.TempDir()
	for i := range 200 {
		write(t, "x", root, fmt.Sprintf("%03d.yaml", i))
	}
	r := newReader()
	first, _, err := r.snapshot(root)
	must(t, err)
	for path, c := range r.cache { // as if they had been read long after they were written
		c.racy = false
		r.cache[path] = c
	}
	write(t, "y", root, "007.yaml")
	r.reads = 0
	second, _, err := r.snapshot(root)
	must(t, err)
	if r.reads != 1 || contents(second)["007.yaml"] != "y" || first.Digest == second.Digest {
		t.Errorf("%d reads, want 1", r.reads)
	}
	if &first.Files[0].Content[0] != &second.Files[0].Content[0] {
		t.Error("contents of an unchanged file are not shared")
	}
	if !r.racy() {
		t.Error("a file that was just written is trusted")
	}
	r.reads = 0
	_, _, err = r.snapshot(root)
	must(t, err)
	if r.reads != 1 {
		t.Errorf("%d reads, want the racy file again", r.reads)
	}
}

// FuzzTree reads a tree whose special files have any content. The names that it
// returns must be safe to print.
func FuzzTree(f *testing.F) {
	hash := strings.Repeat("0123456789", 4)
	f.Add("charts/\n*.values.yaml\n/[a-c].yaml", "main@1\n", "ref: refs/heads/main", hash+" refs/heads/main\n")
	f.Add("", "", hash, "")
	root := f.TempDir()
	f.Fuzz(func(t *testing.T, ignored, revision, head, refs string) {
		for name, content := range (files{".poplinignore": ignored, ".revision": revision, ".git/HEAD": head, ".git/packed-refs": refs, "d.yaml": ""}) {
			write(t, content, root, name)
		}
		tree, err := Read(root)
		if err == nil && (!isName(tree.Revision) || !isName(tree.Branch)) {
			t.Fatalf("revision %q of branch %q", tree.Revision, tree.Branch)
		}
	})
}
