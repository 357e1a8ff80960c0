// Package text decodes text files as editors and shells save them, also on
// Windows: with a byte order mark, in UTF-16, or with CRLF. It also formats the
// commands that people paste into a shell, and shortens texts and lists for messages.
package text

import (
	"bytes"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// mark is the byte order mark in UTF-8.
const mark = "\ufeff"

// newDecoder converts UTF-16 that has a byte order mark to UTF-8, and removes the mark. Damaged UTF-16 becomes U+FFFD.
// All other bytes pass unchanged, because those that are not UTF-8 may be in a comment or a file name.
func newDecoder() transform.Transformer { return unicode.BOMOverride(transform.Nop) }

// Decode returns the text of a file in UTF-8, with LF for CRLF and without byte order marks.
// Lines and columns stay those that an editor shows. Decode never modifies content.
func Decode(content []byte) []byte {
	content, _, _ = transform.Bytes(newDecoder(), content) // the decoder accepts all input

	// Files that were joined with cat have a mark at the start of each part.
	content = bytes.ReplaceAll(content, []byte("\n"+mark), []byte("\n"))
	return bytes.ReplaceAll(content, []byte("\r\n"), []byte("\n"))
}

// DamagedLine returns the first line of a UTF-16 file that Decode cannot convert, or 0.
// It finds none in a file that has U+FFFD itself.
func DamagedLine(content []byte) int {
	has := func(s string) bool { return bytes.Contains(content, []byte(s)) }
	if utf8.Valid(content) || has("\ufffd") || has("\xfd\xff") || has("\xff\xfd") {
		return 0
	}

	before, _, found := bytes.Cut(Decode(content), []byte("\ufffd"))
	if !found {
		return 0
	}
	return 1 + bytes.Count(before, []byte("\n"))
}

// NewReader converts a stream to UTF-8 as Decode does, but leaves the ends of lines alone.
func NewReader(r io.Reader) io.Reader { return transform.NewReader(r, newDecoder()) }

// TrimMark removes a byte order mark from a text that must be UTF-8, and otherwise stay as it is.
// An env file is such a text, because Compose reads it too.
func TrimMark(s string) string { return strings.TrimPrefix(s, mark) }
