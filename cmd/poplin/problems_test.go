package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestProblemsAreDocumented compares the problems in the source with docs/problems.md.
func TestProblemsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/problems.md")
	must(t, err)

	codes := regexp.MustCompile(`(?:Code: +|\.warning\(|\.critical\(|ProblemCode = )"([a-z0-9-]+)"`)
	withoutCode := regexp.MustCompile(`(view|record)\.Problem\{+\s*(What|Remedy|Subject):`)
	found := 0

	must(t, filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}

		text, err := os.ReadFile(path)
		if withoutCode.Match(text) {
			t.Errorf("%s has a problem that does not start with its code", path)
		}
		for _, m := range codes.FindAllStringSubmatch(string(text), -1) {
			if found++; !strings.Contains(string(page), "`"+m[1]+"`") {
				t.Errorf("%s: %s is not documented", path, m[1])
			}
		}
		return err
	}))
	if found < 50 {
		t.Errorf("found only %d codes", found)
	}
}
