package main

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// TestLinksResolve checks the relative links in all Markdown files, and the
// pages of the manual that messages, units and alerts name.
func TestLinksResolve(t *testing.T) {
	t.Parallel()
	broken, total := brokenLinks(t, os.DirFS("../.."))
	for _, link := range broken {
		t.Error(link)
	}
	if total < 100 {
		t.Errorf("found only %d links", total)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"README.md": "[a](docs/a.md#without-br_netfilter) [b](docs/b.md) [web](https://example.com/c.md)\n" +
			"[two\nlines](docs/a.md#code)",
		"docs/a.md": "# Without `br_netfilter`\n```\n# Code\n[x](x.md)\n```\n## A, b?\n## A, b?\n" +
			"[1](#a-b-1) [2](#a-b-2) [up](../cmd) `[y](y)`",
		"cmd/main.go":         `const remedy = "see docs/a.md#a-b, or docs/a.md#gone."`,
		"cmd/testdata/old.go": "// docs/old.md",
		"dist/README.md":      "[old](old.md)",
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}

	want := []string{
		"README.md:1: docs/b.md does not exist",
		"README.md:3: docs/a.md has no heading #code",
		"cmd/main.go:1: docs/a.md has no heading #gone",
		"docs/a.md:8: docs/a.md has no heading #a-b-2",
	}
	broken, _ := brokenLinks(t, files)
	if diff := cmp.Diff(want, broken); diff != "" {
		t.Error(diff)
	}
}

var (
	// The first group of markdownLink and pageMention is the target.
	markdownLink = regexp.MustCompile(`\]\(([^)\s:]+)(?: "[^"]*")?\)`)
	pageMention  = regexp.MustCompile(`(?m)(?:^|[^/\w]|/poplin/blob/main/)(docs/[\w/-]+\.md(?:#[\w-]+)?)`)

	codeBlock   = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan    = regexp.MustCompile("`[^`\n]*`")
	headingLine = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN_ -]`)
)

// brokenLinks describes the links in a repository that lead nowhere. total counts all links.
func brokenLinks(t *testing.T, repository fs.FS) (broken []string, total int) {
	t.Helper()

	links := linksIn(t, repository)
	for _, l := range links {
		if err := checkLink(repository, l.target); err != nil {
			broken = append(broken, fmt.Sprintf("%s:%d: %v", l.file, l.line, err))
		}
	}
	return broken, len(links)
}

// docLink is a link of a Markdown file, or a page that another file names.
type docLink struct {
	file   string
	line   int
	target string // a path from the root of the repository, perhaps with an anchor
}

func linksIn(t *testing.T, repository fs.FS) (links []docLink) {
	t.Helper()

	must(t, fs.WalkDir(repository, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "dist", "testdata"}, d.Name()):
			return fs.SkipDir
		case !d.Type().IsRegular() || strings.HasPrefix(name, "cmd/poplin/docs_"):
			return nil
		case !slices.Contains([]string{".md", ".go", ".service", ".timer", ".conf", ".yaml"}, path.Ext(name)):
			return nil
		}

		content, err := fs.ReadFile(repository, name)
		text, pattern, base := string(content), pageMention, "."
		if path.Ext(name) == ".md" {
			text, pattern, base = blankOut(codeSpan, blankOut(codeBlock, text)), markdownLink, path.Dir(name)
		}

		for _, m := range pattern.FindAllStringSubmatchIndex(text, -1) {
			file, anchor, _ := strings.Cut(text[m[2]:m[3]], "#")
			target := name
			if file != "" {
				target = path.Join(base, file)
			}
			if anchor != "" {
				target += "#" + anchor
			}

			links = append(links, docLink{file: name, line: 1 + strings.Count(text[:m[2]], "\n"), target: target})
		}
		return err
	}))
	return links
}

// checkLink checks that a file exists, and that a Markdown file has a heading with the anchor.
func checkLink(repository fs.FS, target string) error {
	name, anchor, _ := strings.Cut(target, "#")
	if _, err := fs.Stat(repository, name); err != nil {
		return fmt.Errorf("%s does not exist", name)
	}
	if anchor == "" || path.Ext(name) != ".md" {
		return nil
	}

	page, err := fs.ReadFile(repository, name)
	if err != nil {
		return err
	}

	seen := map[string]int{}
	for _, m := range headingLine.FindAllStringSubmatch(blankOut(codeBlock, string(page)), -1) {
		// GitHub numbers the repetitions of a heading.
		a := anchorOf(m[1])
		if anchor == a || seen[a] > 0 && anchor == fmt.Sprintf("%s-%d", a, seen[a]) {
			return nil
		}
		seen[a]++
	}
	return fmt.Errorf("%s has no heading #%s", name, anchor)
}

// anchorOf returns the anchor that GitHub gives a heading.
func anchorOf(heading string) string {
	return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

// blankOut removes the matches of a pattern, but keeps their line breaks.
func blankOut(pattern *regexp.Regexp, text string) string {
	return pattern.ReplaceAllStringFunc(text, func(match string) string { return strings.Repeat("\n", strings.Count(match, "\n")) })
}
