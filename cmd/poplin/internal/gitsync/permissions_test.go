package gitsync

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// openToOthers returns the files below a directory that the modes let every user read or write.
func openToOthers(t *testing.T, dir string) (names []string) {
	check(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		check(t, err)
		info, err := entry.Info()
		check(t, err)

		switch isOpen := info.Mode()&0o007 != 0; {
		case entry.IsDir() && !isOpen:
			return fs.SkipDir
		case !entry.IsDir() && isOpen:
			names = append(names, name)
		}
		return nil
	}))
	return names
}

func TestOtherUsersCannotReadTheDocuments(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.commit("mkdir www; echo page >www/index.html")
	dir := shortDir(t)
	check(t, os.Chmod(dir, 0o755))

	expectClosed := func(when string) {
		t.Helper()
		a := start(t, Options{Settings: o.settings(), Dir: dir})
		a.accepts(o.commit(":"))
		a.now(Request{}) // the spares and deliveredFile follow the answer
		a.stop()

		public := []string{"current", "delivered", "hint.sock", "status.json"}
		if got := openToOthers(t, dir); !slices.Equal(got, public) {
			t.Errorf("%s, all users can open %v, want %v", when, got, public)
		}
		if got := openToOthers(t, a.link()); !slices.Contains(got, "www/index.html") {
			t.Errorf("%s, a container that mounts the checkout can read only %v", when, got)
		}
	}

	expectClosed("in a new directory")

	for _, name := range []string{"kept/1/users.yaml", "listings/1", "mirror/users.yaml", "new/users.yaml"} { // of examples/sync
		write(t, filepath.Join(dir, name), "text")
	}
	shell(t, dir, "chmod 755 revisions; echo name >stray-files")
	expectClosed("after an upgrade")
}

func TestCheckoutsAreClosedAfterTheirRemoval(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})
	a.now(Request{})
	eventually(t, "the delivery", func() bool { return shell(t, a.dir, "cat delivered || :") == o.head() })

	check(t, os.RemoveAll(filepath.Join(a.dir, revisionsDir)))
	a.accepts(o.commit(":"))
	if got := openToOthers(t, filepath.Join(a.dir, revisionsDir)); len(got) > 0 {
		t.Errorf("all users can open %v", got)
	}
}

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
