//go:build linux

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/browser"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// firstMonth has what a new user types into the search, and the page that must be among the first three results.
var firstMonth = map[string]string{
	"rsync":               "guides/rsync",
	"logs":                "guides/projects",
	"change password":     "guides/secrets",
	"backup":              "guides/nightly-backup",
	"cron":                "guides/nightly-job",
	"add host":            "guides/nodes",
	"move project":        "guides/project-data",
	"close ports":         "guides/firewall",
	"renovate":            "guides/renovate",
	"upgrade":             "guides/upgrade",
	"rollback":            "guides/rollout",
	"health check failed": "guides/troubleshooting",
	"real client ip":      "reference/proxy",
	"private registry":    "guides/projects",
	"peer-failed":         "reference/problems",
	"spec.removalLimit":   "reference/documents",
}

func TestSiteInBrowser(t *testing.T) {
	t.Parallel()
	hosttest.Need(t, "mkdocs", "chromium")

	site := t.TempDir()
	if output, err := buildSite("../..", site); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	server := httptest.NewServer(http.FileServer(http.Dir(site)))
	defer server.Close()

	tab, err := browser.Start(exec.Command("env"))
	must(t, err)
	defer tab.Close()

	for words, page := range firstMonth {
		if found := search(t, tab, server.URL, words); !slices.Contains(found, "/"+page+"/") {
			t.Errorf("a search for %q finds %v, want %s", words, found, page)
		}
	}

	// A missing picture and a request to another server each leave a line in the console.
	must(t, tab.Open(server.URL+"/concepts/overview/"))
	awaitPage(t, tab, `document.querySelector("article img").naturalWidth > 0`)
	if lines, err := tab.Console(); err != nil || len(lines) > 0 {
		t.Errorf("console: %v\n%s", err, strings.Join(lines, "\n"))
	}
}

func TestSiteRefusesBrokenLinks(t *testing.T) {
	t.Parallel()
	hosttest.Need(t, "mkdocs")

	root := t.TempDir()
	for name, text := range map[string]string{
		"mkdocs.yml":            repositoryText(t, "mkdocs.yml"),
		".ci/site_hooks.py":     repositoryText(t, ".ci/site_hooks.py"),
		"docs/README.md":        "# Manual\n\n## Guides\n\n- [A](guides/a.md)\n",
		"docs/guides/a.md":      "# A\n\n[1](gone.md) [2](a.md#gone) [3](../../examples/shop)\n",
		"docs/guides/orphan.md": "# Orphan\n",
	} {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o644))
	}

	output, err := buildSite(root, t.TempDir())
	for _, want := range []string{"'gone.md'", "'a.md#gone'", "guides/orphan.md", "Aborted with 3 warnings"} {
		if err == nil || !strings.Contains(output, want) {
			t.Errorf("the build did not fail with %s: %v\n%s", want, err, output)
		}
	}
}

func buildSite(repository, site string) (output string, _ error) {
	build := exec.Command("mkdocs", "build", "--site-dir", site)
	build.Dir = repository
	build.Env = append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1")

	text, err := build.CombinedOutput()
	return string(text), err
}

// search returns the paths of the first three pages that the site finds.
func search(t *testing.T, tab *browser.Tab, site, words string) []string {
	t.Helper()
	const links = `[...document.querySelectorAll(".md-search-result__item > a:first-child")]`

	query := "?q=" + strings.ReplaceAll(words, " ", "+")
	must(t, tab.Open(site+"/"+query))
	awaitPage(t, tab, fmt.Sprintf("location.search == %q && %s.length > 0", query, links))

	paths, err := tab.Evaluate[[]string](links + ".slice(0, 3).map(link => link.pathname)")
	must(t, err)
	return paths
}

// awaitPage waits until an expression is true. It may fail while a document loads.
func awaitPage(t *testing.T, tab *browser.Tab, expression string) {
	t.Helper()

	for start := time.Now(); ; time.Sleep(retryPause) {
		holds, err := tab.Evaluate[bool](expression)
		if holds {
			return
		}
		if time.Since(start) > 2*minTimeout {
			t.Fatalf("still not %s: %v", expression, err)
		}
	}
}
