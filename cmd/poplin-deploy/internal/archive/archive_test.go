package archive

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func shell(t testing.TB, dir, script string) string {
	t.Helper()
	c := exec.Command("sh", "-ec", script)
	c.Dir = dir

	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

// wrapTar puts a script in the place of tar. $tar is the real one.
func wrapTar(t *testing.T, script string) {
	program, err := exec.LookPath("tar")
	must(t, err)

	dir := t.TempDir()
	must(t, os.WriteFile(dir+"/tar", []byte("#!/bin/sh\ntar="+program+"\n"+script+"\n"), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

var (
	shop   = schema.Name{Namespace: "default", Name: "shop"}
	volume = Volume{Name: "shop_db.1"}
)

func export(t testing.TB, dir string) []byte {
	var out bytes.Buffer
	must(t, exportTo(t, &out, dir))
	return out.Bytes()
}

func exportTo(t testing.TB, out io.Writer, dir string) error {
	w, err := NewWriter(out, Manifest{Project: shop, ComposeName: "shop", Volumes: []Volume{volume}})
	if err != nil {
		return err
	}
	return cmp.Or(w.KeepAlive(), w.Add(t.Context(), volume.Part(), dir, "private"), w.Close())
}

func extract(t testing.TB, archive []byte, part Part, dir string) error {
	return extractFrom(t, bytes.NewReader(archive), part, dir)
}

func extractFrom(t testing.TB, in io.Reader, part Part, dir string) error {
	r, err := NewReader(in)
	if err != nil {
		return err
	}
	if err := r.Extract(t.Context(), part, dir); err != nil {
		return err
	}
	return r.Close()
}

func TestFilesSurvive(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	shell(t, from, `
		mkdir -p a/private private; echo one >a/one; ln a/one two; ln -s ./a/one inside; ln -s /etc/passwd outside; mkfifo fifo
		echo x >"a b'c"; echo x >-dash; echo x >"$(printf 'new\nline\377')"; echo x >a/$(printf %0200d 1); echo x >private/key
		truncate -s 20G sparse; echo end >>sparse
		[ "$(id -u)" != 0 ] || chown -h 1234:567 . a/one inside
		chmod 4750 a/one; chmod 1750 .`)

	archive := export(t, from)
	must(t, extract(t, archive, volume.Part(), to))

	const describe = `find . -path ./private -prune -o -type d -printf '%p %U %G %m\n' -o -printf '%p %y %U %G %m %n %s %T@ %l\n' | sort
		cat two; tail -c 4 sparse; [ "$(stat -c %b sparse)" -lt 1000 ]`
	if want, got := shell(t, from, describe), shell(t, to, describe+"; [ ! -e private ]"); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}

	list := exec.Command("tar", "-t")
	list.Stdin = bytes.NewReader(archive)
	if out, err := list.CombinedOutput(); err != nil || !strings.Contains(string(out), "\nvolumes/shop_db.1/sparse\n") {
		t.Errorf("tar lists %s: %v", out, err)
	}
}

func TestCutArchiveIsRefused(t *testing.T) {
	from := t.TempDir()
	shell(t, from, "head -c 2000 /dev/zero >zeros")
	archive := export(t, from)

	for length := 0; length < len(archive); length += blockSize / 2 {
		if extract(t, archive[:length], volume.Part(), t.TempDir()) == nil {
			t.Errorf("%d of %d bytes are accepted", length, len(archive))
		}
	}
	if err := extract(t, archive[:len(archive)-1], volume.Part(), t.TempDir()); !errors.Is(err, errCut) {
		t.Errorf("without the last byte: %v", err)
	}
}

func TestOtherInputIsRefused(t *testing.T) {
	var plain bytes.Buffer
	must(t, tar.NewWriter(&plain).WriteHeader(&tar.Header{Name: "etc/passwd"}))

	content := seal([]byte(`{"version": 3}`))
	newer := rawEntry(tar.TypeReg, manifestName, len(content), string(content))

	manifest := func(m Manifest) []byte {
		var out bytes.Buffer
		m.Project = shop
		_, err := NewWriter(&out, m)
		must(t, err)
		return out.Bytes()
	}

	for want, inputs := range map[string][][]byte{
		"is no archive": {
			[]byte("\x1f\x8b"), bytes.Repeat([]byte("age"), 999), plain.Bytes(), manifest(Manifest{ComposeName: "../etc"}),
			manifest(Manifest{ComposeName: "shop", Volumes: []Volume{{Name: "a,b"}}}),
			manifest(Manifest{ComposeName: "shop", Volumes: []Volume{volume, volume}}),
		},
		"newer release": {[]byte(newer)},
		"empty":         {nil},
	} {
		for i, input := range inputs {
			if _, err := NewReader(bytes.NewReader(input)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("input %d: got %v, want %q", i, err, want)
			}
		}
	}
}

func TestImportWritesNowhereElse(t *testing.T) {
	parent := t.TempDir()
	file := func(name string) tar.Header { return tar.Header{Name: name, Mode: 0o644} }
	link := func(kind byte, name, to string) tar.Header {
		return tar.Header{Typeflag: kind, Name: name, Linkname: to}
	}

	for name, c := range map[string]struct {
		part    Part
		entries []tar.Header
	}{
		"parent":         {Directory, []tar.Header{file("directory/../evil")}},
		"absolute":       {Directory, []tar.Header{file(parent + "/evil")}},
		"other part":     {Directory, []tar.Header{file("volumes/other/evil")}},
		"similar part":   {Directory, []tar.Header{file("directory2/evil")}},
		"through a link": {Directory, []tar.Header{link(tar.TypeSymlink, "directory/a", parent), file("directory/a/evil")}},
		"onto a link":    {Directory, []tar.Header{link(tar.TypeSymlink, "directory/a", "../evil"), file("directory/a")}},
		"link of a link": {Directory, []tar.Header{
			link(tar.TypeSymlink, "directory/a", ".."), link(tar.TypeLink, "directory/b", "directory/a"), file("directory/b/evil"),
		}},
		"hard link":     {Directory, []tar.Header{link(tar.TypeLink, "directory/a", "/etc/passwd")}},
		"root as link":  {Directory, []tar.Header{link(tar.TypeSymlink, "directory", parent)}},
		"link in state": {State, []tar.Header{link(tar.TypeSymlink, "state/private", parent)}},
	} {
		var out bytes.Buffer
		w, err := NewWriter(&out, Manifest{Project: shop, ComposeName: "shop"})
		must(t, err)
		for _, h := range c.entries {
			must(t, w.own.WriteHeader(&h))
		}
		must(t, cmp.Or(w.addMarker(c.part), w.Close()))

		dir := filepath.Join(parent, "inside")
		must(t, cmp.Or(os.RemoveAll(dir), os.Mkdir(dir, 0o755)))
		if err := extract(t, out.Bytes(), c.part, dir); err == nil || !strings.Contains(err.Error(), "does not belong") {
			t.Errorf("%s: %v", name, err)
		}
		if got := shell(t, parent, "ls"); got != "inside\n" {
			t.Errorf("%s has written %s", name, got)
		}
	}
}

func TestFailureOfTarEndsTheExport(t *testing.T) {
	w, err := NewWriter(io.Discard, Manifest{Project: shop})
	must(t, err)

	if err := w.Add(t.Context(), Directory, "/nonexistent"); err == nil || !strings.Contains(err.Error(), "No such file") {
		t.Error(err)
	}
}

// BenchmarkCopy measures an export, and an import of its archive.
func BenchmarkCopy(b *testing.B) {
	for name, script := range map[string]string{
		"large": "head -c 256M /dev/urandom >file",
		"small": "head -c 10M /dev/urandom | split -b 1K -a 4",
	} {
		from := b.TempDir()
		shell(b, from, script)
		archive := export(b, from)

		b.Run(name+"/export", func(b *testing.B) {
			b.SetBytes(int64(len(archive)))
			for b.Loop() {
				must(b, exportTo(b, io.Discard, from))
			}
		})
		b.Run(name+"/import", func(b *testing.B) {
			b.SetBytes(int64(len(archive)))
			for b.Loop() {
				to := b.TempDir()
				must(b, cmp.Or(extract(b, archive, volume.Part(), to), os.RemoveAll(to)))
			}
		})
	}
}
