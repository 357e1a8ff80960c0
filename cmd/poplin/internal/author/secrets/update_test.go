//gate:norace The package has no goroutines.

package secrets

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestSharedFileIsNotEncryptedAgain(t *testing.T) {
	top := t.TempDir()
	dir, shared := filepath.Join(top, "staging"), filepath.Join(top, "sops.env")
	err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(shared, []byte("former"), 0o644), os.Symlink("../sops.env", dir+"/sops.env"))
	if err != nil {
		t.Fatal(err)
	}

	u := &updater{Update: Update{Dir: dir, Out: io.Discard}}
	err = u.writeOwn("sops.env", []byte("for staging only"))
	if content, _ := os.ReadFile(shared); err == nil || string(content) != "former" {
		t.Errorf("error %v, and the shared file has %q", err, content)
	}
}
