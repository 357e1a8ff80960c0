// Package text decodes text files as editors and shells save them, also on
// Windows: with a byte order mark, in UTF-16, or with CRLF. It also formats the
// commands that people paste into a shell, and shortens lists for messages.
package text

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"unicode/utf16"
	"unicode/utf8"
)

// The byte order mark in each encoding.
const (
	markUTF8    = "\xef\xbb\xbf"
	markUTF16LE = "\xff\xfe"
	markUTF16BE = "\xfe\xff"
	markUTF32LE = "\xff\xfe\x00\x00"
	markUTF32BE = "\x00\x00\xfe\xff"
)

// Decode returns the text of a file in UTF-8, with LF for CRLF and without byte
// order marks. Lines and columns stay those that an editor shows. If there is
// nothing to change, the result is content itself. Decode never modifies content.
//
// Decode converts UTF-16 that has a byte order mark. It returns an error that
// names the encoding for damaged UTF-16, UTF-16 without a mark, and UTF-32. Other
// bytes that are not UTF-8 are kept: they may be in a comment or a file name.
func Decode(content []byte) ([]byte, error) {
	content, err := toUTF8(content)
	if err != nil {
		return nil, err
	}

	// Files that were joined with cat have a mark at the start of each part.
	content = bytes.TrimPrefix(content, []byte(markUTF8))
	if bytes.Contains(content, []byte(markUTF8)) {
		content = bytes.ReplaceAll(content, []byte("\n"+markUTF8), []byte("\n"))
	}

	if bytes.Contains(content, []byte("\r\n")) {
		content = bytes.ReplaceAll(content, []byte("\r\n"), []byte("\n"))
	}

	return content, nil
}

func toUTF8(content []byte) ([]byte, error) {
	starts := func(mark string) bool { return bytes.HasPrefix(content, []byte(mark)) }

	switch {
	case starts(markUTF32LE), starts(markUTF32BE), startsWide(content, 4):
		return nil, errors.New("the text is UTF-32; save it as UTF-8")
	case starts(markUTF16LE):
		return fromUTF16(content, binary.LittleEndian)
	case starts(markUTF16BE):
		return fromUTF16(content, binary.BigEndian)
	case startsWide(content, 2):
		return nil, errors.New("the text is UTF-16 without a byte order mark; save it as UTF-8")
	}

	return content, nil
}

// startsWide reports whether content starts with two ASCII characters of size
// bytes each, in either byte order.
func startsWide(content []byte, size int) bool {
	if len(content) < 2*size {
		return false
	}

	isASCII := func(unit []byte, low int) bool {
		return unit[low] >= '\t' && unit[low] < utf8.RuneSelf && bytes.Count(unit, []byte{0}) == size-1
	}
	first, second := content[:size], content[size:2*size]

	return isASCII(first, 0) && isASCII(second, 0) || isASCII(first, size-1) && isASCII(second, size-1)
}

// fromUTF16 converts UTF-16. Unlike utf16.Decode, it does not replace what is damaged.
func fromUTF16(content []byte, order binary.ByteOrder) ([]byte, error) {
	out := make([]byte, 0, len(content)/2+len(markUTF8))

	for len(content) > 0 {
		r, size := decodeUTF16(content, order)
		if size == 0 {
			return nil, fmt.Errorf("the text is UTF-16, but is damaged on line %d; save it as UTF-8", 1+bytes.Count(out, []byte("\n")))
		}

		out = utf8.AppendRune(out, r)
		content = content[size:]
	}

	return out, nil
}

// decodeUTF16 returns the first character and its size in bytes, which is 0 if
// the character is incomplete.
func decodeUTF16(content []byte, order binary.ByteOrder) (r rune, size int) {
	if len(content) < 2 {
		return 0, 0
	}

	r = rune(order.Uint16(content))
	if !utf16.IsSurrogate(r) {
		return r, 2
	}

	if len(content) >= 4 {
		if r = utf16.DecodeRune(r, rune(order.Uint16(content[2:]))); r != utf8.RuneError {
			return r, 4
		}
	}

	return 0, 0
}
