package main

import (
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/manual"
	"github.com/poplin-net/poplin/schema"
)

func TestCommands(t *testing.T) {
	dir := t.TempDir()
	report := deploy.Report{Projects: []deploy.Status{
		{Name: schema.Name{Namespace: "a", Name: "blog"}, Phase: deploy.Refused, Error: deploy.Error{What: "no image", Remedy: "correct it"}},
		{Name: schema.Name{Namespace: "a", Name: "shop"}, Phase: deploy.Failed},
		{Name: schema.Name{Namespace: "default", Name: "shop"}, Phase: deploy.OK},
		{Name: schema.Name{Namespace: "a", Name: "wiki"}, Phase: deploy.OK, Warnings: []deploy.Error{{What: "no source", Remedy: "commit it"}}},
	}}

	listener, err := net.Listen("unix", filepath.Join(dir, deploy.Program+".sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(report) }))

	t.Setenv("POPLIN_SETTLE", "soon")
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"apply shop", 0, "default/shop: ok"},
		{"apply wiki", 0, "warning: no source\n  remedy: commit it"},
		{"apply a/shop", exitFailed, "a/shop: failed"},
		{"adopt blog", exitFailed, "no image\n  remedy: correct it"},
		{"apply", exitUsage, "--help"},
		{"run", exitUsage, "POPLIN_SETTLE"},
		{"owns shop", 2, ""},
	} {
		var out strings.Builder
		args := append(strings.Fields(c.args), "--state-dir", dir, "--run-dir", t.TempDir(), "--sync-dir", dir)

		if code := execute(t.Context(), args, &out, &out); code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: exit code %d, output %q", c.args, code, &out)
		}
	}
}

func TestRemedyOnALaptop(t *testing.T) {
	t.Setenv("POPLIN_HOST", "root@alpha")

	var out strings.Builder
	code := execute(t.Context(), []string{"apply", "shop", "--state-dir", t.TempDir()}, &out, &out)
	if code != exitFailed || !strings.Contains(out.String(), "remedy: run `poplin project apply shop`") {
		t.Errorf("exit code %d, output %q", code, &out)
	}
}

func TestManual(t *testing.T) { manual.Write(t, newRootCommand(), "poplin-deploy-apply(1)") }
