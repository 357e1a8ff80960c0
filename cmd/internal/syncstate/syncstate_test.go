//gate:norace The package has no goroutines.

package syncstate

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestFind(t *testing.T) {
	dir := t.TempDir()
	check(t, os.Symlink("/var/lib/sync/current", dir+"/absolute"))
	check(t, os.Symlink("sync/current", dir+"/relative"))
	check(t, os.Symlink("revisions/4f2c9e1", dir+"/current"))
	check(t, os.Symlink("documents", dir+"/other"))

	for name, want := range map[string]string{
		"absolute": "/var/lib/sync", "relative/": dir + "/sync", "current": dir, "other": "", "none": "",
	} {
		if got := Find(dir + "/" + name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

func TestRead(t *testing.T) {
	dir := t.TempDir()
	if s, err := Read(dir); s != nil || err != nil {
		t.Errorf("without a file: %v, %v", s, err)
	}

	good := filepath.Join(dir, StatusFile)
	check(t, os.WriteFile(good, []byte(`{"revision": "4f2c9e1", "newer": 1}`), 0o644))
	if s, err := Read(dir); err != nil || s.Revision != "4f2c9e1" {
		t.Errorf("%v, %v", s, err)
	}

	huge := []byte(`{"error": "` + strings.Repeat("x", maxStatusSize) + `"}`)
	for name, create := range map[string]func(file string) error{
		"empty": func(file string) error { return os.WriteFile(file, nil, 0o644) },
		"huge":  func(file string) error { return os.WriteFile(file, huge, 0o644) },
		"link":  func(file string) error { return os.Symlink(good, file) },
		"FIFO":  func(file string) error { return syscall.Mkfifo(file, 0o644) },
	} {
		dir := t.TempDir()
		check(t, create(filepath.Join(dir, StatusFile)))
		if _, err := Read(dir); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestHint(t *testing.T) {
	t.Chdir(t.TempDir())
	if Hint(".", "4f2c9e1") == nil {
		t.Error("no error without an agent")
	}

	conn, err := net.ListenPacket("unixgram", HintSocket)
	check(t, err)
	defer conn.Close()
	check(t, Hint(".", "4f2c9e1"))

	buffer := make([]byte, 64)
	if n, _, err := conn.ReadFrom(buffer); err != nil || string(buffer[:n]) != "4f2c9e1" {
		t.Errorf("received %q, %v", buffer[:n], err)
	}
}
