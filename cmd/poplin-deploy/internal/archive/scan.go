package archive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

const (
	// maxRecord limits a single pax record. Linux limits an extended attribute to 64 KiB.
	maxRecord = 1 << 20
	// maxDigits keeps a size with its padding within an int64.
	maxDigits = 18

	xattrPrefix = "SCHILY.xattr."

	sparseMajor = "GNU.sparse.major"
	sparseMinor = "GNU.sparse.minor"
	sparseName  = "GNU.sparse.name"
	sparseSize  = "GNU.sparse.realsize"
)

var (
	errDamaged = errors.New("the archive is damaged")
	errHeader  = fmt.Errorf("%w: a header is invalid", errDamaged)
	// errEnd means that an empty block stands in the place of a header.
	errEnd = fmt.Errorf("%w: it ends too early", errDamaged)
)

// block is a ustar header.
type block [blockSize]byte

func (b *block) isUstar() bool { return string(b[257:265]) == "ustar\x0000" }

func (b *block) text(from, to int) string {
	text, _, _ := bytes.Cut(b[from:to], []byte{0})
	return string(text)
}

func (b *block) octal(from, to int) (int64, bool) {
	n, err := strconv.ParseUint(string(bytes.TrimRight(b[from:to], " \x00")), 8, 63)
	return int64(n), err == nil
}

// mayBeStar reports whether GNU tar may take the header for one of star. It then ignores the records of a sparse file.
func (b *block) mayBeStar() bool { return b[475] == 0 && b[476] != 0 }

// parse returns the entry that the header describes without pax records.
func (b *block) parse() (entry, error) {
	var sum int64
	for i, c := range b {
		if i >= 148 && i < 156 { // the field of the checksum counts as spaces
			c = ' '
		}
		sum += int64(c)
	}

	saved, hasSum := b.octal(148, 156)
	size, hasSize := b.octal(124, 136)
	switch {
	case *b == block{}:
		return entry{}, errEnd
	case !hasSum || saved != sum || !hasSize || !b.isUstar():
		return entry{}, errHeader
	}

	e := entry{kind: b[156], name: b.text(0, 100), linkName: b.text(157, 257), size: size}
	if prefix := b.text(345, 500); prefix != "" {
		e.name = prefix + "/" + e.name
	}
	return e, nil
}

// entry is a member of an archive, as GNU tar will understand it.
type entry struct {
	kind     byte
	name     string
	linkName string
	// size is that of the content in the archive. It includes the map of a sparse file, but not its holes.
	size int64

	isSparse bool
	realSize int64
}

// scanner copies a tar entry by entry, and lets its caller check each entry before the header is passed on.
//
// It stands in for tar.Reader, which refuses over 1 MiB of sparse map or of pax records. The scanner streams both.
// It accepts only what `tar --format=pax` writes, because GNU tar might find other names or entries in anything else.
type scanner struct {
	in  *bufio.Reader
	out io.Writer

	header block
}

// next reads the header of the next entry. It passes on only the pax records, which have no effect without the header.
func (s *scanner) next() (entry, error) {
	e, err := s.readHeader()
	if err != nil {
		return e, err
	}

	var records map[string]string
	if e.kind == tar.TypeXHeader {
		if records, err = s.copyRecords(e.size); err != nil {
			return e, err
		}
		if e, err = s.readHeader(); err != nil {
			return e, err
		}
	}

	if !e.apply(records) || (e.isSparse && s.header.mayBeStar()) {
		return e, errHeader
	}
	return e, nil
}

func (s *scanner) readHeader() (entry, error) {
	if _, err := io.ReadFull(s.in, s.header[:]); err != nil {
		return entry{}, err
	}
	return s.header.parse()
}

// apply overrides the fields of a header with its pax records. It reports whether the result is valid.
func (e *entry) apply(records map[string]string) bool {
	e.name = cmp.Or(records[sparseName], records["path"], e.name)
	e.linkName = cmp.Or(records["linkpath"], e.linkName)

	var ok bool
	if size, isSet := records["size"]; isSet {
		if e.size, ok = decimal(size); !ok {
			return false
		}
	}

	e.isSparse = cmp.Or(records[sparseMajor], records[sparseMinor], records[sparseName], records[sparseSize]) != ""
	if e.isSparse {
		realSize, err := strconv.ParseUint(records[sparseSize], 10, 63)
		e.realSize = int64(realSize)
		return err == nil && e.kind == tar.TypeReg && records[sparseMajor] == "1" && records[sparseMinor] == "0"
	}

	switch e.kind {
	case tar.TypeReg:
		return true
	case tar.TypeLink, tar.TypeSymlink, tar.TypeChar, tar.TypeBlock, tar.TypeDir, tar.TypeFifo:
		return e.size == 0
	}
	return false
}

func decimal(text string) (int64, bool) {
	n, err := strconv.ParseUint(text, 10, 63)
	return int64(n), err == nil && len(text) <= maxDigits
}

// copyRecords copies an extended header, and returns its records without the extended attributes.
func (s *scanner) copyRecords(size int64) (map[string]string, error) {
	if err := s.copyHeader(); err != nil {
		return nil, err
	}

	records := map[string]string{}
	for left := size; left > 0; {
		length, err := s.copyRecord(records, left)
		if err != nil {
			return nil, err
		}
		left -= length
	}
	return records, s.copyBytes(padding(size))
}

// copyRecord copies "LENGTH KEY=VALUE\n", and returns its length.
func (s *scanner) copyRecord(records map[string]string, limit int64) (int64, error) {
	length, width, err := s.copyNumber(' ')
	if err != nil {
		return 0, err
	}
	if length <= width || length > min(limit, maxRecord) {
		return 0, errHeader
	}

	record := make([]byte, length-width)
	if _, err := io.ReadFull(s.in, record); err != nil {
		return 0, err
	}

	text, hasEnd := strings.CutSuffix(string(record), "\n")
	key, value, hasValue := strings.Cut(text, "=")
	switch {
	case !hasEnd || !hasValue || strings.Contains(key, "\x00"):
		return 0, errHeader
	case strings.HasPrefix(key, xattrPrefix):
	case !isKnownKey(key) || value == "" || strings.Contains(value, "\x00"):
		return 0, errHeader
	default:
		records[key] = value
	}

	_, err = s.out.Write(record)
	return length, err
}

func isKnownKey(key string) bool {
	switch key {
	case "path", "linkpath", "size", "mtime", "atime", "ctime", "uid", "gid", "uname", "gname", "hdrcharset",
		"SCHILY.devmajor", "SCHILY.devminor", sparseMajor, sparseMinor, sparseName, sparseSize:
		return true
	}
	return false
}

// copyNumber copies a decimal number and the byte that ends it. width is the length of both.
func (s *scanner) copyNumber(end byte) (n, width int64, err error) {
	text, err := s.in.ReadSlice(end)
	if errors.Is(err, bufio.ErrBufferFull) {
		return 0, 0, errHeader
	} else if err != nil {
		return 0, 0, err
	}

	number, err := strconv.ParseUint(string(text[:len(text)-1]), 10, 63)
	if err != nil || len(text) > len("9223372036854775807\n") { // GNU tar has no room for more leading zeros
		return 0, 0, errHeader
	}

	_, err = s.out.Write(text)
	return int64(number), int64(len(text)), err
}

// copyHeader passes on the header that next has read.
func (s *scanner) copyHeader() error {
	_, err := s.out.Write(s.header[:])
	return err
}

// copyEntry passes on the header that next has read, and the content.
func (s *scanner) copyEntry(e entry) error {
	if err := s.copyHeader(); err != nil {
		return err
	}

	left := e.size
	if e.isSparse {
		mapSize, err := s.copySparseMap(e)
		if err != nil {
			return err
		}
		left -= mapSize
	}
	return s.copyBytes(left + padding(left))
}

// copySparseMap copies the list of regions with which a sparse file begins, and returns its size.
// GNU tar reads whole blocks for each region, whatever the header says. So the regions must add up to the size of the entry.
func (s *scanner) copySparseMap(e entry) (int64, error) {
	count, mapSize, err := s.copyNumber('\n')
	if err != nil {
		return 0, err
	}

	var end, dataSize int64
	for range count {
		offset, offsetWidth, err := s.copyNumber('\n')
		if err != nil {
			return 0, err
		}
		length, lengthWidth, err := s.copyNumber('\n')
		if err != nil {
			return 0, err
		}

		mapSize += offsetWidth + lengthWidth
		if offset < end || length > e.realSize-offset || (length > 0 && padding(dataSize) > 0) || mapSize > e.size {
			return 0, errHeader
		}
		end = offset + length
		dataSize += length
	}

	if dataSize != e.size-mapSize-padding(mapSize) {
		return 0, errHeader
	}
	return mapSize + padding(mapSize), s.copyBytes(padding(mapSize))
}

// copyBytes copies straight from the buffer of the input.
func (s *scanner) copyBytes(n int64) error {
	for n > 0 {
		if _, err := s.in.Peek(1); err != nil {
			return err
		}

		chunk, _ := s.in.Peek(int(min(n, int64(s.in.Buffered()))))
		if _, err := s.out.Write(chunk); err != nil {
			return err
		}

		_, _ = s.in.Discard(len(chunk)) // it is in the buffer
		n -= int64(len(chunk))
	}
	return nil
}

// padding returns the number of bytes that fill the last block.
func padding(size int64) int64 { return -size & (blockSize - 1) }
