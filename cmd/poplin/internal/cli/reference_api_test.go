package cli

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/validate"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems/manual"
)

func readAPIReference(t *testing.T) string {
	page, err := os.ReadFile(filepath.Join(repository, "docs", "reference", "api.md"))
	must(t, err)
	return string(page)
}

// findAll returns the first group of each match, sorted and without duplicates.
func findAll(pattern, text string) (found []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func TestRoutesAreDocumented(t *testing.T) {
	files, err := filepath.Glob("../../api/*.go")
	must(t, err)

	var source strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		if !strings.HasSuffix(file, "_test.go") {
			source.Write(text)
		}
	}

	served := findAll(`[hH]andle\("([A-Z]+ /[^"]*)"`, source.String())
	if diff := cmp.Diff(served, findAll("`([A-Z]+ /[^`?]*)", readAPIReference(t))); diff != "" || len(served) == 0 {
		t.Errorf("routes (-served +docs/reference/api.md):\n%s", diff)
	}
}

func TestKeysAreDocumented(t *testing.T) {
	page := readAPIReference(t)
	for kind, document := range map[string]any{
		"Status": api.Status{}, "Pods": api.Pods{}, "Services": api.Services{}, "Policies": api.Policies{}, "History": api.History{},
		"ServiceExplanation": api.ServiceExplanation{}, "PacketExplanation": api.PacketExplanation{}, "Environment": api.Environment{},
		"Plan": api.Plan{}, "Validation": validate.Result{}, "Version": cmdutil.Build{}, "Routes": api.Routes{},
		"ProblemExplanation": manual.Entry{},
	} {
		var keys []string
		for field := range reflect.TypeOf(document).Fields() {
			if key, _, _ := strings.Cut(field.Tag.Get("json"), ","); key != "apiVersion" && key != "kind" && key != "node" {
				keys = append(keys, key)
			}
		}
		slices.Sort(keys)

		row := strings.Join(findAll(`(?m)^\| `+kind+`\b[^|]*\|(.*)`, page), "")
		if diff := cmp.Diff(keys, findAll("`(\\w+)`", row)); diff != "" {
			t.Errorf("keys of %s (-printed +docs/reference/api.md):\n%s", kind, diff)
		}
	}
}
