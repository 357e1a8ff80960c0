package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

func TestPurgeAsksWithTheList(t *testing.T) {
	takeOrders := projectHosts(t, shopEverywhere, `case $4 in *dryRun*) echo '["the volume wikidata"]' ;; esac`)
	purge := []string{"project", "purge", "shop", "--node", "beta"}

	expectCommand(t, exit.Runtime, "needs --yes", purge...)
	if o := takeOrders(); len(o) != 1 || !o[0].DryRun {
		t.Errorf("without an answer, the orders are %+v", o)
	}

	code, _, question := commandWithInput(t, []byte("y\n"), purge...)
	o := takeOrders()
	if code != exit.Done || !strings.Contains(question, "  the volume wikidata\n") ||
		!slices.Equal(o[1].Confirmed, []string{"the volume wikidata"}) {
		t.Errorf("code %d after %q, with the orders %+v", code, question, o)
	}
}

func TestExportedFileIsPrivate(t *testing.T) {
	takeOrders := projectHosts(t, shopEverywhere, "echo password")
	file := filepath.Join(t.TempDir(), "shop.tar")

	const script = `umask 022; poplin project export shop --node beta --without 'path:/a, volume:b' --without node:c >"$0"`
	if out, err := exec.Command("sh", "-c", script, file).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	info, err := os.Stat(file)
	must(t, err)
	if without := takeOrders()[0].Without.String(); info.Mode() != 0o600 || info.Size() == 0 || without != "path:/a, volume:b, node:c" {
		t.Errorf("the file has the mode %s and %d bytes, without %s", info.Mode(), info.Size(), without)
	}
}

func TestImportSaysWhenTheProjectStarts(t *testing.T) {
	for state, want := range map[api.ProjectState]string{
		api.ProjectRefused: "starts on beta now", api.ProjectNoDeployer: "when its deployer", api.ProjectUnknown: "sync setup --deploy",
	} {
		t.Run(string(state), func(t *testing.T) {
			projectHosts(t, api.Project{Hosts: []api.ProjectHost{projectHost("beta", state)}}, "")
			expectCommand(t, exit.Done, want, "project", "import", "shop")
		})
	}
}
