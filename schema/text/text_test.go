package text_test

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/poplin-net/poplin/schema/text"
)

func inUTF16(s string, order binary.AppendByteOrder) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(s)) {
		out = order.AppendUint16(out, unit)
	}

	return string(out)
}

func inUTF32(s string, order binary.AppendByteOrder) string {
	var out []byte
	for _, r := range s {
		out = order.AppendUint32(out, uint32(r))
	}

	return string(out)
}

func TestDecode(t *testing.T) {
	const want = "a: ü\nb: 🧵\n"
	const windows = "\ufeffa: ü\r\nb: 🧵\r\n"

	for name, content := range map[string]string{
		"plain":        want,
		"mark":         "\ufeff" + want,
		"CRLF":         windows,
		"mixed":        "a: ü\r\nb: 🧵\n",
		"joined files": "\ufeffa: ü\r\n\ufeffb: 🧵\r\n",
		"UTF-16LE":     inUTF16(windows, binary.LittleEndian),
		"UTF-16BE":     inUTF16(windows, binary.BigEndian),
	} {
		in := []byte(content)
		if got, err := text.Decode(in); err != nil || string(got) != want {
			t.Errorf("%s: got %q, %v", name, got, err)
		}

		if string(in) != content {
			t.Errorf("%s: the input was modified", name)
		}
	}
}

func TestDecodeKeeps(t *testing.T) {
	for _, content := range []string{"", "a", "# M\xfcller\n", "a\rb", "a\ufeffb", "a\x00", "\x00\x00\x00\x00\x00\x00\x00\x00"} {
		if got, err := text.Decode([]byte(content)); err != nil || string(got) != content {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
}

func TestDecodeNamesTheEncoding(t *testing.T) {
	for content, want := range map[string]string{
		inUTF16("a: b", binary.LittleEndian):                     "UTF-16 without a byte order mark",
		inUTF16("a: b", binary.BigEndian):                        "UTF-16 without a byte order mark",
		inUTF32("a: b", binary.LittleEndian):                     "UTF-32",
		inUTF32("a: b", binary.BigEndian):                        "UTF-32",
		inUTF32("\ufeffa: b", binary.LittleEndian):               "UTF-32",
		inUTF32("\ufeffa: b", binary.BigEndian):                  "UTF-32",
		inUTF16("\ufeffa\nb", binary.BigEndian) + "\n":           "UTF-16, but is damaged on line 2",
		inUTF16("\ufeffa", binary.BigEndian) + "\xd8\x00":        "UTF-16, but is damaged on line 1",
		inUTF16("\ufeffa", binary.BigEndian) + "\xd8\x00\x00\n ": "UTF-16, but is damaged on line 1",
	} {
		if _, err := text.Decode([]byte(content)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", content, err, want)
		}
	}
}

func TestDecodeDoesNotCopyUTF8(t *testing.T) {
	content := []byte("\ufeffa: ü\n")
	if n := testing.AllocsPerRun(10, func() { _, _ = text.Decode(content) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
