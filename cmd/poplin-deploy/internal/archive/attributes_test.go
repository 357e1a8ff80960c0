package archive

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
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

func TestAttributeThatTargetCannotStoreFailsTheImport(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	// The ACL is u::rw,u:0:r,g::r,m::r,o::-, and the capability is cap_net_bind_service=ep.
	const anyID = "\xff\xff\xff\xff"
	for name, value := range map[string]string{
		"user.meta": "value",
		"system.posix_acl_access": "\x02\x00\x00\x00" + "\x01\x00\x06\x00" + anyID + "\x02\x00\x04\x00\x00\x00\x00\x00" +
			"\x04\x00\x04\x00" + anyID + "\x10\x00\x04\x00" + anyID + "\x20\x00\x00\x00" + anyID,
		"security.capability": "\x01\x00\x00\x02\x00\x04" + strings.Repeat("\x00", 14),
	} {
		from := mount(t, "tmpfs")
		shell(t, from, "echo x >object")
		setAttribute(t, from+"/object", name, []byte(value))

		archive := export(t, from)
		must(t, extract(t, archive, volume.Part(), mount(t, "tmpfs")))

		err := extract(t, archive, volume.Part(), mount(t, "ramfs")) // it has no attributes
		if err == nil || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), "object") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAttributesOfTheHostDoNotFailTheImport(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	labels := rawRecords(tar.TypeXHeader,
		xattrPrefix+"security.selinux=system_u:object_r:container_file_t:s0\x00", xattrPrefix+"btrfs.compression=zstd")

	var labelled strings.Builder
	for i := range 500 {
		labelled.WriteString(labels + rawEntry(tar.TypeReg, fmt.Sprint("directory/new\nline", i), 0, ""))
	}
	must(t, extract(t, withEntries(t, labelled.String()), Directory, mount(t, "ramfs")))

	last := rawRecords(tar.TypeXHeader, xattrPrefix+"user.meta=1") + rawEntry(tar.TypeReg, "directory/last", 0, "")
	err := extract(t, withEntries(t, labelled.String()+last), Directory, mount(t, "ramfs"))
	if err == nil || !strings.Contains(err.Error(), "last") {
		t.Errorf("a lost attribute after many harmless warnings: %v", err)
	}
}

// Linux lists at most 64 KiB of names, although a file may have more.
func TestUnreadableAttributesFailTheExport(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	from := mount(t, "tmpfs")
	shell(t, from, "echo x >object")
	for i := range 300 {
		setAttribute(t, from+"/object", fmt.Sprintf("user.%0240d", i), nil)
	}

	if err := exportTo(t, io.Discard, from); err == nil || !strings.Contains(err.Error(), "object") {
		t.Error(err)
	}
}

func TestWarningsOfAnExport(t *testing.T) {
	for warning, isHarmless := range map[string]bool{
		"tar: ./a: Warning: Cannot flistxattr: Operation not supported":    true,
		"tar: .: Warning: Cannot llistxattrat: Operation not supported":    true,
		"ERROR: ld.so: object from /etc/ld.so.preload cannot be preloaded": true,
		"tar: ./a: Warning: Cannot flistxattr: Input/output error":         false,
		"tar: ./a: Warning: Cannot fgetxattr: Permission denied":           false,
		"tar: XATTR support is not available":                              false,
	} {
		t.Run(warning, func(t *testing.T) {
			wrapTar(t, `echo '`+warning+`' >&2; exec "$tar" "$@"`)
			if err := exportTo(t, io.Discard, t.TempDir()); (err == nil) != isHarmless {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestSocketIsLeftOut(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	must(t, unix.Mknod(from+"/socket", unix.S_IFSOCK|0o600, 0))
	must(t, extract(t, export(t, from), volume.Part(), to))

	if entries, err := os.ReadDir(to); err != nil || len(entries) > 0 {
		t.Errorf("got %v, %v", entries, err)
	}
}
