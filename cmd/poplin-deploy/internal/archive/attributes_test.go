package archive

import (
	"bytes"
	"fmt"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// mount returns a new file system. The test must run in hosttest.Fresh.
func mount(t *testing.T, kind string) string {
	dir := t.TempDir()
	if err := unix.Mount(kind, dir, kind, 0, ""); err != nil {
		hosttest.Skip(t, fmt.Errorf("needs %s: %w", kind, err))
	}

	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

func setAttribute(t *testing.T, path, name string, value []byte) {
	if err := unix.Setxattr(path, name, value, 0); err != nil {
		hosttest.Skip(t, fmt.Errorf("needs a tmpfs that stores %s (Linux 6.6): %w", name, err))
	}
}

func TestLargeAttributesSurvive(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	from, to := mount(t, "tmpfs"), mount(t, "tmpfs")
	shell(t, from, "echo x >file")

	value := bytes.Repeat([]byte("\x00=\n\xff"), 16<<10)
	name := func(i int) string { return fmt.Sprint("user.a=b%\n", i) }
	for i := range 20 {
		setAttribute(t, from+"/file", name(i), value)
	}
	setAttribute(t, from+"/file", "user.empty", nil)

	must(t, extract(t, export(t, from), volume.Part(), to))

	for i := range 20 {
		got := make([]byte, len(value))
		if _, err := unix.Getxattr(to+"/file", name(i), got); err != nil || !bytes.Equal(got, value) {
			t.Errorf("%q differs: %v", name(i), err)
		}
	}
}
