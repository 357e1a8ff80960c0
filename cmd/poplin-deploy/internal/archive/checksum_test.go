package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
)

func isRefusal(err error) bool { return errors.Is(err, errDamaged) || errors.Is(err, errCut) }

// scan reads an archive like extract, without the cost of starting tar.
func scan(archive []byte) error {
	r, err := NewReader(bytes.NewReader(archive))
	if err != nil {
		return err
	}
	if err := r.copyPart(io.Discard, volume.Part()); err != nil {
		return explain(err)
	}
	return r.Close()
}

//gate:norace It repeats a scan that the other tests cover.
func TestEachChangedByteIsRefused(t *testing.T) {
	from := t.TempDir()
	shell(t, from, "echo one >one; ln -s one $(printf %0120d 1); echo two >sparse; truncate -s 1M sparse")
	archive := export(t, from)
	must(t, scan(archive))

	for i := range archive {
		for _, bits := range []byte{0x01, 0x20} { // 0x20 turns the space at the end of a header's checksum into a NUL
			archive[i] ^= bits
			if err := scan(archive); !isRefusal(err) {
				t.Errorf("byte %d ^ %#x: %v", i, bits, err)
			}
			archive[i] ^= bits
		}
	}
}

func TestChangedContentFailsTheImport(t *testing.T) {
	from := t.TempDir()
	shell(t, from, "echo balance=100 >rows")
	archive := bytes.Replace(export(t, from), []byte("balance=100"), []byte("balance=900"), 1)

	err := extract(t, archive, volume.Part(), t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "the archive is damaged: the checksum of volumes/shop_db.1") {
		t.Error(err)
	}
}

func TestLostEntryIsRefused(t *testing.T) {
	file := rawEntry(tar.TypeReg, "directory/file", 0, "")
	archive := bytes.Replace(withEntries(t, file), []byte(file), nil, 1)

	if err := extract(t, archive, Directory, t.TempDir()); !errors.Is(err, errDamaged) {
		t.Error(err)
	}
}

func TestChangedManifestIsRefusedFirst(t *testing.T) {
	archive := export(t, t.TempDir())

	for i := blockSize; i < 2*blockSize; i++ {
		changed := slices.Clone(archive)
		changed[i] ^= 1
		if _, err := NewReader(bytes.NewReader(changed)); !errors.Is(err, errManifest) {
			t.Errorf("byte %d: %v", i, err)
		}
	}

	for _, digit := range "013" {
		changed := bytes.Replace(archive, []byte(`"version": 2`), []byte(`"version": `+string(digit)), 1)
		if _, err := NewReader(bytes.NewReader(changed)); !errors.Is(err, errManifest) {
			t.Errorf("version %c: %v", digit, err)
		}
	}
}

// Even a manifest that looks like one of version 1 does not switch the other checksums off.
func TestOldManifestBeforeNewPartsIsRefused(t *testing.T) {
	old, err := os.ReadFile("testdata/version-1.tar")
	must(t, err)

	archive := withEntries(t, "")
	copy(archive, old[:2*blockSize])
	if err := extract(t, archive, Directory, t.TempDir()); !errors.Is(err, errDamaged) {
		t.Error(err)
	}
}
