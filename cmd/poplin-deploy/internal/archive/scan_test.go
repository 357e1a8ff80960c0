package archive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// rawEntry returns an entry that tar.Writer would refuse to write.
func rawEntry(kind byte, name string, size int, content string) string {
	var b block
	copy(b[:], name)
	copy(b[100:], fmt.Sprintf("0000644\x00%07o\x00%07o\x00%011o\x00%011o\x00        %c", 0, 0, size, 0, kind))
	copy(b[257:], "ustar\x0000")

	sum := 0
	for _, c := range b {
		sum += int(c)
	}
	copy(b[148:], fmt.Sprintf("%06o\x00", sum))
	return string(b[:]) + padded(content)
}

func padded(text string) string { return text + string(make([]byte, padding(int64(len(text))))) }

// rawRecords returns an extended header with records of the form KEY=VALUE.
func rawRecords(kind byte, records ...string) string {
	var content strings.Builder
	for _, r := range records {
		length := len(r) + 2
		length += len(strconv.Itoa(length + len(strconv.Itoa(length))))
		fmt.Fprintf(&content, "%d %s\n", length, r)
	}
	return rawEntry(kind, "PaxHeaders/file", content.Len(), content.String())
}

func sparseRecords(name string, realSize int64, more ...string) string {
	records := []string{sparseMajor + "=1", sparseMinor + "=0", sparseName + "=" + name, fmt.Sprint(sparseSize, "=", realSize)}
	return rawRecords(tar.TypeXHeader, append(records, more...)...)
}

// withEntries returns an archive whose directory begins with raw entries.
func withEntries(t *testing.T, entries string) []byte {
	var out bytes.Buffer
	w, err := NewWriter(&out, Manifest{Project: shop, ComposeName: "shop"})
	must(t, err)

	_, err = io.WriteString(w.out, entries)
	must(t, cmp.Or(err, w.Add(t.Context(), Directory, t.TempDir()), w.Close()))
	return out.Bytes()
}

// A table with page compression has a hole in each page.
//
//gate:norace It is a large case of what the other tests cover.
func TestFileWithManyHolesSurvives(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: writes 600 MB")
	}
	const pages, pageSize, dataSize = 72_000, 16 << 10, 4 << 10

	from, to := t.TempDir(), t.TempDir()
	original, err := os.Create(from + "/table")
	must(t, err)
	defer original.Close()

	page := func(i int64) []byte { return fmt.Appendf(nil, "page %d", i) }
	for i := range int64(pages) {
		_, err := original.WriteAt(page(i), i*pageSize)
		must(t, err)
	}
	must(t, original.Truncate(pages*pageSize))

	in, out := io.Pipe()
	defer in.Close()
	go func() { out.CloseWithError(exportTo(t, out, from)) }()
	must(t, extractFrom(t, in, volume.Part(), to))

	restored, err := os.Open(to + "/table")
	must(t, err)
	defer restored.Close()

	var stat unix.Stat_t
	must(t, unix.Fstat(int(restored.Fd()), &stat))
	if stat.Size != pages*pageSize || stat.Blocks*512 > 2*pages*dataSize {
		t.Errorf("the file has %d bytes in %d blocks", stat.Size, stat.Blocks)
	}

	for i := range int64(pages) {
		got := make([]byte, len(page(i)))
		if _, err := restored.ReadAt(got, i*pageSize); err != nil || !bytes.Equal(got, page(i)) {
			t.Fatalf("page %d has %q: %v", i, got, err)
		}
	}
}

// anyBytes is an endless input that costs no time.
type anyBytes struct{}

func (anyBytes) Read(p []byte) (int, error) { return len(p), nil }

// The size field of a header ends at 8 GiB. Beyond that, a sparse file has two sizes in its records.
func TestSparseFileWithOver8GiBIsScanned(t *testing.T) {
	const hole, data = 1 << 40, 9 << 30
	start := sparseRecords("directory/disk", hole+data, fmt.Sprint("size=", blockSize+data)) +
		rawEntry(tar.TypeReg, "directory/GNUSparseFile.1/disk", 0, fmt.Sprintf("1\n%d\n%d\n", hole, data))
	end := rawEntry(tar.TypeReg, "directory/next", 0, "")

	in := io.MultiReader(strings.NewReader(start), io.LimitReader(anyBytes{}, data), strings.NewReader(end))
	entries := &scanner{in: bufio.NewReaderSize(in, bufferSize), out: io.Discard}

	for _, want := range []string{"directory/disk", "directory/next"} {
		e, err := entries.next()
		if err := cmp.Or(err, entries.copyEntry(e)); err != nil || e.name != want {
			t.Fatalf("got %q, want %q: %v", e.name, want, err)
		}
	}
}

func TestLongestPathSurvives(t *testing.T) {
	from := t.TempDir()
	root, err := os.OpenRoot(from)
	must(t, err)
	defer root.Close()

	dir := strings.Repeat(strings.Repeat("d", 199)+"/", 20)
	longest := dir + strings.Repeat("f", maxPath-len("./"+dir))
	must(t, cmp.Or(root.MkdirAll(dir, 0o755), root.WriteFile(longest, nil, 0o644), root.Link(longest, "link")))
	must(t, extract(t, export(t, from), volume.Part(), t.TempDir()))

	must(t, root.WriteFile(longest+"f", nil, 0o644))
	if err := exportTo(t, io.Discard, from); err == nil || !strings.Contains(err.Error(), "too long to be imported") {
		t.Errorf("the export of a path that cannot be imported: %v", err)
	}
}

func TestImportChecksWhatTarWillSee(t *testing.T) {
	const good, evil = "directory/good", "directory/../evil"
	pax := func(records ...string) string { return rawRecords(tar.TypeXHeader, records...) }
	file := rawEntry(tar.TypeReg, good, 0, "")
	hidden := rawEntry(tar.TypeReg, evil, 0, "")
	wrapped := rawEntry(tar.TypeReg, good, blockSize, hidden)
	sparse := func(content string) string { return rawEntry(tar.TypeReg, good, len(content), content) }
	noRegions := sparse(padded("0\n"))
	link := pax("linkpath=..") + rawEntry(tar.TypeSymlink, "directory/a", 0, "")

	for name, entries := range map[string]string{
		"path":                 pax("path="+evil) + file,
		"second path":          pax("path="+good, "path="+evil) + file,
		"empty path":           pax("path=") + file,
		"path with a NUL":      pax("path=directory/..\x00x") + file,
		"space before a key":   pax(" path="+evil) + file,
		"NUL in a key":         pax(xattrPrefix+"user.\x00=1", "path="+good) + hidden,
		"two extended headers": pax("path="+good) + pax("mtime=1") + hidden,
		"global header":        rawRecords(tar.TypeXGlobalHeader, "path="+evil) + file,
		"long name of GNU":     rawEntry(tar.TypeGNULongName, good, len(evil), evil) + file,
		"linkpath":             pax("linkpath=/etc/passwd") + rawEntry(tar.TypeLink, good, 0, ""),
		"size":                 pax("size=0") + wrapped,
		"directory with size":  rawEntry(tar.TypeDir, good, blockSize, hidden),

		"sparse name":             sparseRecords(evil, 0) + noRegions,
		"sparse name before path": sparseRecords(evil, 0, "path="+good) + noRegions,
		"sparse name alone":       pax(sparseName+"="+evil) + file,
		"real size alone":         pax(sparseSize+"=0") + wrapped,
		"older sparse format":     pax("GNU.sparse.size=0", "GNU.sparse.numblocks=1", "GNU.sparse.map=0,0") + file,
		"sparse through a link":   link + sparseRecords("directory/a/b", 0) + noRegions,
		"regions beyond the size": sparseRecords(good, 512) + sparse(padded("1\n0\n512\n")) + wrapped,
		"regions within a block":  sparseRecords(good, 2) + sparse(padded("2\n0\n1\n1\n1\n")+"ab") + file,
		"region beyond the file":  sparseRecords(good, 0) + sparse(padded("1\n0\n512\n")+hidden),
	} {
		parent := t.TempDir()
		must(t, os.Mkdir(parent+"/inside", 0o755))
		if err := extract(t, withEntries(t, entries), Directory, parent+"/inside"); !errors.Is(err, errDamaged) {
			t.Errorf("%s: %v", name, err)
		}
		if got := shell(t, parent, "ls"); got != "inside\n" {
			t.Errorf("%s has written %s", name, got)
		}
	}
}
