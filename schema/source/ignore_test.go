package source

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

// randomPatterns returns the lines of an ignore file.
func randomPatterns(r *rand.Rand) []string {
	parts := []string{
		"a", "b", "a", "b", "*", "*", "*", "?", "[ab]", "[!a]", "[^b]", "[a-c]", "[]a]", "[a-]", "[b-a]", `[\]-a]`, "[a/]", "[[:alpha:]]",
		"[![:punct:]]", "[[:upper:][:blank:]]", "[[:a]", `\a`, `\*`, `\!`, `\#`, `\ `, `\[`, "a b", "-", "]", "A", "a#",
	}
	pick := func(from ...string) string { return from[r.IntN(len(from))] }

	lines := make([]string, 1+r.IntN(4))
	for i := range lines {
		names := make([]string, 1+r.IntN(3))
		for j := range names {
			// Versions of git differ about a**/b, so ** is always a whole name.
			name := strings.ReplaceAll(pick(parts...)+pick("", "", pick(parts...)), "**", "*")
			names[j] = pick(name, name, name, "**")
		}
		lines[i] = pick("", "", "", "", "!", "!", "/", "!/", "#") + strings.Join(names, "/") + pick("", "", "", "/", "  ", "\r")
	}
	return lines
}

// TestIgnoreLikeGit compares random patterns with git. Each case has its own folder, so that one call of git is enough.
func TestIgnoreLikeGit(t *testing.T) {
	root := t.TempDir()
	command(t, root, "git", "init", "--quiet", "--template=")

	var paths []string
	for _, folder := range []string{"", "a/", "a/a/", "a/a/a/"} {
		for _, name := range []string{"a", "b", "ab", "ba", "A", "*", "!", "#", "a ", "a b", "-", "]", "[", "a#"} {
			paths = append(paths, folder+name)
		}
	}

	r := rand.New(rand.NewPCG(1, 2))
	patterns := map[string]string{}
	ours := map[string]bool{}
	for i := range 400 {
		dir := fmt.Sprint(i)
		patterns[dir] = strings.Join(randomPatterns(r), "\n")
		write(t, patterns[dir], root, dir, ".gitignore")
		must(t, os.MkdirAll(path.Join(root, dir, "a/a/a/a"), 0o755))

		w := &walker{scan: &scan{}}
		if err := w.parseIgnoreFile([]byte(patterns[dir])); err != nil || len(w.scan.warnings) > 0 {
			t.Fatalf("%q: %v %v", patterns[dir], err, w.scan.warnings)
		}
		for _, name := range paths {
			ours[dir+"/"+name] = ours[path.Dir(dir+"/"+name)] || w.ignores(name, path.Base(name) == "a")
		}
	}

	git := exec.Command("git", "-C", root, "-c", "core.excludesFile=/dev/null", "check-ignore", "--no-index", "--stdin", "-z")
	git.Stdin = strings.NewReader(strings.Join(slices.Sorted(maps.Keys(ours)), "\x00"))
	out, err := git.Output()
	must(t, err)

	theirs := map[string]bool{}
	for name := range strings.SplitSeq(string(out), "\x00") {
		theirs[name] = true
	}
	for name, ignored := range ours {
		if dir, _, _ := strings.Cut(name, "/"); ignored != theirs[name] {
			t.Fatalf("patterns %q: %q is ignored: %t; git says %t", patterns[dir], name, ignored, theirs[name])
		}
	}
}

func TestManyWildcards(t *testing.T) {
	g, err := parseGlob(strings.Repeat("**/", 40) + strings.Repeat("*a", 40) + "b")
	must(t, err)
	if g.matches(slices.Repeat([]string{strings.Repeat("a", 200)}, 60)) {
		t.Error("matches")
	}
}

// TestLongPatterns would take minutes if the time grew with the square of the length, or with length times paths.
func TestLongPatterns(t *testing.T) {
	for _, member := range []string{"a", "[:a"} {
		g, err := parseGlob("[" + strings.Repeat(member, 4<<20/len(member)) + "]")
		if err != nil || !g.matches([]string{"a"}) {
			t.Errorf("a class of %q does not match: %v", member, err)
		}
	}

	g, err := parseGlob(strings.Repeat("**/", 100_000) + "a")
	if err != nil || len(g) != 2 || !g.matches([]string{"b", "a"}) {
		t.Errorf("repeated ** has %d elements, want 2 that match: %v", len(g), err)
	}
}

// TestSavedText reads trees as editors and other systems save them.
func TestSavedText(t *testing.T) {
	wide := func(s string) string { return strings.Join(strings.Split(s, ""), "\x00") + "\x00" }

	for _, test := range []struct{ name, content, read, revision, warning string }{
		{".poplinignore", "\ufeffa.yaml\r\n", "bü.yaml", "", ""},
		{".poplinignore", "\xff\xfe" + wide("a.yaml\r\n"), "bü.yaml", "", ""},
		{".poplinignore", wide("a.yaml\n"), "a.yaml bü.yaml", "", "save the file as UTF-8"},
		{".poplinignore", "a.yaml\n" + wide("x\r\n"), "bü.yaml", "", ".poplinignore:2:1: warning: lines with a null byte"},
		{".poplinignore", "\xff\xfe" + wide("a.yaml\n") + "b*\n", "bü.yaml", "", ".poplinignore:2:1: warning: the text is UTF-16, but"},
		{".poplinignore", "*\n!a.yaml", "a.yaml", "", ""},
		{".poplinignore", "[!a]*", "a.yaml", "", ""},
		{".poplinignore", "  a.yaml\t", "bü.yaml", "", ".poplinignore:1:1: warning: Poplin drops the white space"},
		{".poplinignore", "b?.yaml", "a.yaml bü.yaml", "", ""}, // as in git, ? is one byte
		{".poplinignore", "b*.yaml", "a.yaml", "", ""},
		{".poplinignore", "[!]", "a.yaml bü.yaml", "", "matches nothing"},
		{".poplinignore", "# old\ra.yaml\r", "a.yaml bü.yaml", "", "carriage return"},
		{"sub/.poplinignore", "*", "a.yaml bü.yaml", "", "in the root"},
		{".revision", "\ufeffv2\r\n", "a.yaml bü.yaml", "v2", ""},
		{".revision", "\xff\xfe" + wide("v2\r\n"), "a.yaml bü.yaml", "v2", ""},
		{".revision", "gr\xfcn", "a.yaml bü.yaml", "", "not UTF-8"},
		{".revision", "v2 beta", "a.yaml bü.yaml", "", "no spaces"},
		{"c.Yml", "", "a.yaml bü.yaml", "", "c.Yml: warning: this file is not read"},
		{"c.json.txt", "", "a.yaml bü.yaml", "", "c.json.txt: warning: this file is not read"},
		{"sub/Kustomization", "resources: [a.yaml]", "a.yaml bü.yaml", "", "kustomization.yaml"},
		{"c.txt", "", "a.yaml bü.yaml", "", ""},
		{"c\xe4/\xf6.yaml", "", `a.yaml bü.yaml c\xe4/\xf6.yaml`, "", ""},
	} {
		root := t.TempDir()
		for name, content := range (files{"a.yaml": "", "bü.yaml": "", test.name: test.content}) {
			write(t, content, root, name)
		}
		tree, err := Read(root)
		must(t, err)

		read := strings.Join(slices.Sorted(maps.Keys(contents(tree))), " ")
		revision := strings.TrimPrefix(tree.Revision, tree.Digest)
		warned := len(tree.Warnings) == min(len(test.warning), 1) && strings.Contains(fmt.Sprint(tree.Warnings), test.warning)
		if read != test.read || revision != test.revision || !warned {
			t.Errorf("%q with %q: files %s, revision %q, warnings %v", test.name, test.content, read, revision, tree.Warnings)
		}

		var restored Tree
		saved, err := json.Marshal(tree)
		must(t, errors.Join(err, json.Unmarshal(saved, &restored)))
		if Digest(restored.Files) != tree.Digest {
			t.Errorf("%q: the saved copy does not match its digest", test.name)
		}
	}
}

func TestEscapedNameIsTaken(t *testing.T) {
	root := t.TempDir()
	write(t, "", root, "\xe4.yaml")
	write(t, "", root, `\xe4.yaml`)

	if _, err := Read(root); !errors.Is(err, ErrRefused) {
		t.Errorf("error %v", err)
	}
}
