package hostfacts

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestSSHPortsIncludeTheSocketUnit(t *testing.T) {
	root := t.TempDir()
	for name, content := range map[string]string{
		"etc/ssh/sshd_config":                               "#Port 1\nPort 2200\n",
		"etc/systemd/system/ssh.socket.d/port.conf":         "[Socket]\nListenStream=\nListenStream=2222\n",
		"run/systemd/generator/ssh.socket.d/addresses.conf": "[Socket]\nListenStream=[::]:2223\n",
	} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	if got, want := readSSHPorts(root), []uint16{22, 2200, 2222, 2223}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
