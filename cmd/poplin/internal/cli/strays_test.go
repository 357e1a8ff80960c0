package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/validate"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/report"
	"github.com/poplin-net/poplin/schema/source"
)

func TestValidateWarnsOfWritableMounts(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../../../../examples/files")); err != nil {
		t.Fatal(err)
	}
	project := []byte("services: {app: {volumes: ['./data:/data']}}")
	if err := os.WriteFile(filepath.Join(dir, "compose/alpha/site/compose.yaml"), project, 0o644); err != nil {
		t.Fatal(err)
	}
	tree, err := source.Read(dir)
	if err != nil {
		t.Fatal(err)
	}

	for _, strict := range []bool{false, true} {
		var out strings.Builder
		err := validate.Tree(t.Context(), &out, dir, tree, "text", strict)
		if (err != nil) != strict || !strings.Contains(out.String(), `warning: "./data" is a writable mount`) {
			t.Errorf("strict %t: %v\n%s", strict, err, &out)
		}
	}
}

func TestStatusHasStrayFiles(t *testing.T) {
	var s api.Status
	warning := syncstate.Warning{Code: syncstate.StrayFiles, What: "what", Remedy: "remedy"}
	report.AddSync(&s, &syncstate.Status{StaleAfter: time.Now().Add(time.Hour), Warnings: []syncstate.Warning{warning}}, time.Now())

	if p := s.Problems; len(p) != 1 || p[0].Code != "sync-stray-files" || p[0].Critical || p[0].What != "what" || p[0].Remedy != "remedy" {
		t.Errorf("problems: %+v", p)
	}
}
