package setup

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestLockoutByFetchedDocuments runs itself below a shell that has the connection, as `sudo poplin sync setup` does.
func TestLockoutByFetchedDocuments(t *testing.T) {
	const dirVariable = "POPLIN_TEST_FETCHED"
	if dir := os.Getenv(dirVariable); dir != "" {
		fmt.Println("error:", checkFetched(t.Context(), dir))
		return
	}

	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.yaml"), withFirewall("mode: enforce, restrict: [22]", "")[0].Content, 0o644); err != nil {
		t.Fatal(err)
	}

	const sudo = `env -u SSH_CONNECTION sh -c '"$@"; exit' - "$@"; exit`
	for connection, want := range map[string]string{
		"198.51.100.7 50000 192.0.2.2 22": "drops SSH from 198.51.100.7 to port 22",
		"":                                "error: <nil>",
	} {
		shell := exec.Command("sh", "-c", sudo, "-", os.Args[0], "-test.run=^"+t.Name()+"$")
		shell.Env = append(os.Environ(), dirVariable+"="+dir, "SSH_CONNECTION="+connection)

		if out, err := shell.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%q: %v\n%s", connection, err, out)
		}
	}
}
