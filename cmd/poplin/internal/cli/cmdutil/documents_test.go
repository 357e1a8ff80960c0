//gate:norace The package has no goroutines.

package cmdutil

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadTextRefusesLargeFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.json")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, maxText+1); err != nil { // a hole takes no space
		t.Fatal(err)
	}

	if _, err := ReadText(path); err == nil || !strings.Contains(err.Error(), "more than 256 MiB") {
		t.Error(err)
	}
}
