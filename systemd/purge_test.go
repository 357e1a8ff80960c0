package systemd_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/durable"
)

// TestPurgeNamesTheState guards against a key that outlives a purge, which deletes only the files that it names.
func TestPurgeNamesTheState(t *testing.T) {
	script, err := os.ReadFile("package/postremove")
	if err != nil {
		t.Fatal(err)
	}

	words := strings.Fields(strings.ReplaceAll(string(script), ";", " "))
	for _, name := range append(durable.Names(), durable.Sysctls) {
		if !slices.Contains(words, string(name)) {
			t.Errorf("add %s to purge_state in package/postremove", name)
		}
	}
}
