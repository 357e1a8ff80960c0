package gossip

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestKeyThatAGroupCanReadIsAProblem(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gossip.key")

	for mode, want := range map[os.FileMode]string{0o600: "", 0o640: "gossip-key-readable"} {
		if err := errors.Join(os.WriteFile(path, nil, mode), os.Chmod(path, mode)); err != nil {
			t.Fatal(err)
		}

		got := ""
		if p := keyProblem(path, nil); p != nil {
			got = string(p.Code)
		}
		if got != want {
			t.Errorf("mode %o: problem %q, want %q", mode, got, want)
		}
	}
}
