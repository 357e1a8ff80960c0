package gitsync

import (
	"os"
	"testing"
)

func TestControlSocketIsPrivate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := listen(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()

	info, err := os.Stat(s.control.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if got := info.Mode().Perm(); got != 0o600 {
		t.Errorf("mode %o, want 600", got)
	}
}

// TestAgentCanOnlyReadItsSecrets covers an agent that is another user than the one who runs the setup, as on a real host.
func TestAgentCanOnlyReadItsSecrets(t *testing.T) {
	t.Parallel()
	var s Setup
	s.SettingsFile = t.TempDir() + "/sync/settings.json"
	s.UID = os.Geteuid() + 1
	s.GID = os.Getegid()

	check(t, os.Mkdir(s.stagedDir(), 0o700))
	check(t, s.stageFile(sshKeyFile, []byte("key")))

	if got := shell(t, s.stagedDir(), "stat -c %a "+sshKeyFile); got != "640" {
		t.Errorf("mode %s, want 640", got)
	}
}
