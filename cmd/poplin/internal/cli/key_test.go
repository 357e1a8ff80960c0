package cli

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

// TestNewKeyFile checks that a key file is private and never overwritten: nodes
// with the old key would become a separate cluster.
func TestNewKeyFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gossip.key")
	if stdout, stderr, code := poplin(t, "key", "new", path); code != 0 || stdout != "" {
		t.Fatalf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	key, err := os.ReadFile(path)
	must(t, err)
	info, err := os.Stat(path)
	must(t, err)
	decoded, err := base64.StdEncoding.DecodeString(strings.TrimSuffix(string(key), "\n"))
	if err != nil || len(decoded) != provision.GossipKeySize || info.Mode() != 0o600 {
		t.Errorf("%q, mode %v: %v", key, info.Mode(), err)
	}
	if _, stderr, code := poplin(t, "key", "new", path); code != exit.Runtime {
		t.Errorf("exit code %d, stderr %q", code, stderr)
	}
	again, err := os.ReadFile(path)
	must(t, err)
	if string(again) != string(key) {
		t.Error("the key was overwritten")
	}
	if stdout, _, code := poplin(t, "key", "new"); code != 0 || len(stdout) != len(key) || stdout == string(key) {
		t.Errorf("exit code %d, stdout %q", code, stdout)
	}
}
