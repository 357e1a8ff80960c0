package archive

import (
	"bytes"
	"fmt"
	"hash"
	"hash/crc32"
)

// Since version 2, an archive has two kinds of checksums. Both are CRC-32C, which processors compute faster than disks deliver.
// They find damage, but not a forgery.
//
//   - The first key of the manifest covers the rest of that file, so a reader can trust it before it extracts anything.
//   - The marker after a part covers all bytes of the archive up to its own content.
const (
	firstVersionWithChecksums = 2

	sealPrefix = "{\n  \"crc32c\": \""
	// sumSize is the length of a checksum in hexadecimal.
	sumSize = 2 * crc32.Size
	// sealSize is the length of the manifest up to the end of its checksum.
	sealSize = len(sealPrefix) + sumSize
	// markerSize is the length of a marker's content: the checksum and a newline.
	markerSize = sumSize + 1
)

var errManifest = fmt.Errorf("%w: its manifest has changed since the export", errDamaged)

func newChecksum() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

// markerContent returns the content of a marker whose header sum has just received.
func markerContent(sum hash.Hash32) []byte { return fmt.Appendf(nil, "%08x\n", sum.Sum32()) }

// seal returns the file for a manifest in JSON. It fills whole blocks, because release 0.5.0 reads the version only of such a file.
func seal(object []byte) []byte {
	rest := append([]byte(`",`), bytes.TrimPrefix(object, []byte("{"))...)
	rest = append(rest, bytes.Repeat([]byte("\n"), blockSize-(sealSize+len(rest))%blockSize)...)
	return append(sealOf(rest), rest...)
}

func sealOf(rest []byte) []byte {
	sum := newChecksum()
	sum.Write(rest)
	return fmt.Appendf(nil, "%s%08x", sealPrefix, sum.Sum32())
}

// hasSeal reports whether a manifest begins with a checksum. That does not depend on its version, which may be damaged.
func hasSeal(content []byte) bool {
	return len(content) >= sealSize && bytes.HasPrefix(content, []byte(sealPrefix))
}

func isSealIntact(content []byte) bool {
	return bytes.Equal(content[:sealSize], sealOf(content[sealSize:]))
}
