package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// promise is an entry of .ci/promises.
type promise struct {
	page, quote string
	tests       []promisedTest
}

// promisedTest is a test of a package, a script of the place "lab", or a step of the place "step".
type promisedTest struct{ place, name string }

// repositoryText returns the content of the files that match a pattern, which starts at the root of the repository.
func repositoryText(t *testing.T, pattern string) string {
	paths, err := filepath.Glob("../../" + pattern)
	must(t, err)

	var all []byte
	for _, path := range paths {
		content, err := os.ReadFile(path)
		must(t, err)
		all = append(all, content...)
	}
	return string(all)
}

func readPromises(t *testing.T) []promise {
	var all []promise
	page := ""

	for line := range strings.Lines(repositoryText(t, ".ci/promises")) {
		switch words := strings.Fields(line); {
		case len(words) == 0 || words[0] == "#":
		case words[0] == "==":
			page = words[1]
		case line[0] != '\t':
			all = append(all, promise{page: page, quote: strings.TrimSpace(line)})
		default:
			last := &all[len(all)-1]
			for _, name := range words[1:] {
				last.tests = append(last.tests, promisedTest{words[0], name})
			}
		}
	}
	return all
}

// mustFind returns the first group of each match, and fails without a match.
func mustFind(t *testing.T, pattern, text string) []string {
	t.Helper()

	var found []string
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	if len(found) == 0 {
		t.Fatalf("nothing matches %s", pattern)
	}
	return found
}

// stepsOf returns a list of steps from .ci/run.
func stepsOf(t *testing.T, list string) []string {
	return strings.Fields(mustFind(t, `(?m)^`+list+`=\((.*)\)$`, repositoryText(t, ".ci/run"))[0])
}

// flaw says why a test cannot keep a promise in the gate, or returns "".
func (p promisedTest) flaw(t *testing.T) string {
	switch p.place {
	case "step":
		if !slices.Contains(stepsOf(t, "gate"), p.name) {
			return "is not in the gate"
		}
	case "lab":
		script := repositoryText(t, "cmd/poplin/testdata/lab/"+p.name+".txtar")
		if script == "" {
			return "does not exist"
		}
		if regexp.MustCompile(`(?m)^(\[!long\] )?(skip|stop)( |$)`).MatchString(script) {
			return "is not in the gate"
		}
	default:
		_, rest, found := strings.Cut(repositoryText(t, p.place+"/*_test.go"), "\nfunc "+p.name+"(")
		if !found {
			return "does not exist"
		}
		if body, _, _ := strings.Cut(rest, "\n}\n"); regexp.MustCompile(`\brapid\.|\brand\.(New|N|Int)`).MatchString(body) {
			return "depends on a seed"
		}
	}
	return ""
}

// TestPromisesHaveTests finds stale entries early. The step promises of .ci/run checks that the tests have really passed.
func TestPromisesHaveTests(t *testing.T) {
	for _, p := range readPromises(t) {
		if page := strings.Join(strings.Fields(repositoryText(t, p.page)), " "); !strings.Contains(page, p.quote) {
			t.Errorf(".ci/promises: %s no longer says %q", p.page, p.quote)
		}
		if len(p.tests) == 0 {
			t.Errorf(".ci/promises: %q has no test", p.quote)
		}

		for _, test := range p.tests {
			if flaw := test.flaw(t); flaw != "" {
				t.Errorf(".ci/promises: %q: %s %s %s", p.quote, test.place, test.name, flaw)
			}
		}
	}
}

// TestPromisesAreListed fails for a new task in the manual's guides, or a new row of what an attacker cannot do, without an entry.
func TestPromisesAreListed(t *testing.T) {
	tasks := mustFind(t, `(?s)## Start(.*)## Concepts`, repositoryText(t, "docs/README.md"))[0]
	guards := mustFind(t, `(?s)## What an attacker cannot do.*?---\|\n(.*?)\n\n`, repositoryText(t, "docs/reference/security.md"))[0]
	all := readPromises(t)

	for page, claims := range map[string][]string{
		"docs/README.md":             mustFind(t, `\]\((.*?)\)`, tasks),
		"docs/reference/security.md": mustFind(t, `(?m)([^|]+)\|$`, guards),
	} {
		for _, claim := range claims {
			if !slices.ContainsFunc(all, func(p promise) bool { return p.page == page && strings.Contains(claim, p.quote) }) {
				t.Errorf(".ci/promises has no entry for %q of %s", claim, page)
			}
		}
	}
}

func TestNightlyWorkflowHasAllSteps(t *testing.T) {
	jobs := mustFind(t, `step: \[(.*)\]`, repositoryText(t, ".github/workflows/full.yml"))[0]

	if want := "gate, " + strings.Join(stepsOf(t, "rest"), ", "); jobs != want {
		t.Errorf("full.yml runs %s, want %s", jobs, want)
	}
}
