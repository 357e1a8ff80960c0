package gitsync

import (
	"archive/tar"
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// unpackHeaders unpacks the directory net of an archive of empty entries into dir/out.
func unpackHeaders(t *testing.T, dir string, headers ...tar.Header) error {
	layer := archiveOf(t, func(w *tar.Writer) {
		for _, header := range headers {
			check(t, w.WriteHeader(&header))
		}
	})
	return unpack(t.Context(), bytes.NewReader(layer), "net", dir+"/out")
}

func TestUnpackTakesOnlyThePath(t *testing.T) {
	dir := shortDir(t)
	check(t, unpackHeaders(t, dir,
		tar.Header{Typeflag: tar.TypeXGlobalHeader},
		tar.Header{Name: "./net/a/b", Mode: 0o6777},
		tar.Header{Name: "network/c"},
		tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: "net"}))

	if got := slices.Sorted(maps.Keys(contents(t, dir+"/out"))); !slices.Equal(got, []string{"net", "net/a", "net/a/b"}) {
		t.Errorf("files: %v", got)
	}
	if info, err := os.Stat(dir + "/out/net/a/b"); err != nil || info.Mode()&^0o755 != 0 {
		t.Errorf("%v, %v", info, err)
	}
}

func TestUnpackRefuses(t *testing.T) {
	dir := shortDir(t)
	for _, test := range []struct {
		want    string
		headers []tar.Header
	}{
		{"forbidden name", []tar.Header{{Name: "net/../../x"}}},
		{"forbidden name", []tar.Header{{Name: dir + "/x"}}},
		{"is a link", []tar.Header{{Name: "net", Typeflag: tar.TypeSymlink, Linkname: dir}, {Name: "net/x"}}},
		{"is a link", []tar.Header{{Name: "net/x", Typeflag: tar.TypeLink, Linkname: "../x"}}},
		{"special file", []tar.Header{{Name: "net/x", Typeflag: tar.TypeFifo}}},
		{"twice", []tar.Header{{Name: "net/x"}, {Name: "net/x"}}},
		{"twice", []tar.Header{{Name: "net/x"}, {Name: "net/x/y"}}},
		{"damaged", []tar.Header{{Name: "net/x", Size: 1}}},
		{"more than 1024 bytes", []tar.Header{{Name: "net" + strings.Repeat("/x", 512)}}},
		{"more than 512 MiB", []tar.Header{{Name: "net/x", Size: maxArtifactSize + 1}}},
	} {
		err := unpackHeaders(t, dir, test.headers...)
		if _, isLocal := errors.AsType[*fs.PathError](err); err == nil || isLocal || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%.40s: %v, want %q", test.headers[0].Name, err, test.want)
		}

		check(t, os.RemoveAll(dir+"/out"))
		if left := entryNames(dir); len(left) > 0 {
			t.Fatalf("%s has written %v", test.headers[0].Name, left)
		}
	}
}

func TestUnpackLimits(t *testing.T) {
	t.Parallel()
	root, err := os.OpenRoot(shortDir(t))
	check(t, err)
	defer root.Close()

	u := unpacker{root: root, below: ".", dirs: map[string]bool{".": true}, entries: maxArtifactEntries - 2, size: maxArtifactSize - 1}
	check(t, u.extract(&tar.Header{Name: "a", Typeflag: tar.TypeReg, Size: 1}, strings.NewReader("a")))
	if err := u.extract(&tar.Header{Name: "b", Typeflag: tar.TypeReg, Size: 1}, strings.NewReader("b")); err != errTooLarge {
		t.Errorf("one byte too many: %v", err)
	}
	if err := u.extract(&tar.Header{Name: "parent/c", Typeflag: tar.TypeReg}, strings.NewReader("")); err != errTooManyEntries {
		t.Errorf("one entry too many: %v", err)
	}

	// Joined gzip streams are one stream, so this small layer has a file of 512 MiB outside of the path.
	const part = 1 << 20
	layer := archiveOf(t, func(w *tar.Writer) { check(t, w.WriteHeader(&tar.Header{Name: "other", Size: maxArtifactSize})) })
	filler := archiveOf(t, func(w *tar.Writer) {
		check(t, w.WriteHeader(&tar.Header{Name: "filler", Size: part}))
		_, err := w.Write(make([]byte, part))
		check(t, err)
	})
	layer = append(layer, bytes.Repeat(filler, maxArtifactSize/part)...)
	if err := unpack(t.Context(), bytes.NewReader(layer), "net", shortDir(t)+"/out"); err != errTooLarge {
		t.Errorf("a large archive: %v", err)
	}
}

func TestLargeLayerIsNotPulled(t *testing.T) {
	r := newFakeRegistry(t)
	layer := r.store("blobs", "large")
	layer.Size = maxArtifactSize + 1
	digest := r.pushManifest("main", ociManifest{Layers: []descriptor{layer}})
	a := start(t, r.options(""))
	a.refuses(digest, "more than 512 MiB")
	r.pulled(0, "after the refusal")

	layer.Size = 1
	r.pushManifest("main", ociManifest{Layers: []descriptor{layer}})
	if got := a.now(Request{}).Error; !strings.Contains(got, "more than 1 bytes") {
		t.Errorf("with a layer that is larger than its manifest says: %s", got)
	}
}
