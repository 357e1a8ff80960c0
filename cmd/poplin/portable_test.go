package main

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// portable are the packages of poplin on macOS, besides the pure ones. The gate's step macos compiles them.
var portable = []string{
	"schema/source", "overlay/durable", "overlay/internal/firstlayout", "reconciler/wake",
	"cmd/internal/companion", "cmd/internal/deploy", "cmd/internal/ingress", "cmd/internal/journal", "cmd/internal/notify",
	"cmd/poplin", "cmd/poplin/api", "cmd/poplin/planner", "cmd/poplin/revision",
	"cmd/poplin/internal/subjects/policies/access", "cmd/poplin/internal/admission", "cmd/poplin/internal/admission/changes",
	"cmd/poplin/internal/admission/history", "cmd/poplin/internal/admission/hostfit", "cmd/poplin/internal/cli",
	"cmd/poplin/internal/author/clients", "cmd/poplin/internal/author/clone", "cmd/poplin/internal/author/compose",
	"cmd/poplin/internal/sync/gitsync", "cmd/poplin/internal/sync/syncstate", "cmd/poplin/internal/status/listing",
	"cmd/internal/panics", "cmd/poplin/internal/author/review", "cmd/poplin/internal/rollout",
	"cmd/poplin/internal/rollout/progress", "cmd/poplin/internal/rounds", "cmd/poplin/internal/ui",
	"cmd/internal/compose", "cmd/poplin/internal/author/provision", "cmd/poplin/internal/author/remote", "cmd/poplin/internal/author/scaffold",
}

// TestPortableImports checks that poplin imports no package of a host on macOS. libraryRules confine the libraries for Linux to those.
func TestPortableImports(t *testing.T) {
	command := exec.Command("go", "list", "-deps", "-f", `{{.ImportPath}} {{join .Imports " "}}`, modulePath+"/cmd/poplin")
	command.Env = append(os.Environ(), "GOOS=darwin", "GOARCH=arm64", "CGO_ENABLED=0")
	command.Stderr = t.Output()
	text, err := command.Output()
	must(t, err)

	imports := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		paths := strings.Fields(line)
		imports[paths[0]] = paths[1:]
	}

	allowed := slices.Concat(pure, portable)
	for _, pkg := range allowed {
		paths, isLinked := imports[modulePath+"/"+pkg]
		if !isLinked && slices.Contains(portable, pkg) {
			t.Errorf("%s is listed as portable, but poplin does not import it on macOS", pkg)
		}

		for _, path := range paths {
			if name, isOurs := strings.CutPrefix(path, modulePath+"/"); isOurs && !slices.Contains(allowed, name) {
				t.Errorf("%s imports %s on macOS: list that as portable, move its types down, or use a file for Linux", pkg, name)
			}
		}
	}
}
