package text_test

import (
	"encoding/binary"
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

func TestDecode(t *testing.T) {
	const want = "a: ü\nb: 🧵\n"
	const windows = "\ufeffa: ü\r\nb: 🧵\r\n"

	for name, content := range map[string]string{
		"plain":                   want,
		"mark":                    "\ufeff" + want,
		"CRLF":                    windows,
		"mixed":                   "a: ü\r\nb: 🧵\n",
		"joined files":            "\ufeffa: ü\r\n\ufeffb: 🧵\r\n",
		"UTF-16LE":                inUTF16(windows, binary.LittleEndian),
		"joined UTF-16":           inUTF16("\ufeffa: ü\r\n", binary.LittleEndian) + inUTF16("\ufeffb: 🧵\r\n", binary.LittleEndian),
		"mark after a plain file": "a: ü\n\ufeffb: 🧵\n",
		"UTF-16BE":                inUTF16(windows, binary.BigEndian),
	} {
		in := []byte(content)
		if got := text.Decode(in); string(got) != want {
			t.Errorf("%s: got %q", name, got)
		}

		if string(in) != content {
			t.Errorf("%s: the input was modified", name)
		}
	}
}

func TestDecodeKeeps(t *testing.T) {
	for _, content := range []string{"", "a", "# M\xfcller\n", "a\rb", "a\ufeffb", "a\x00", "\x00\x00\x00\x00\x00\x00\x00\x00"} {
		if got := text.Decode([]byte(content)); string(got) != content {
			t.Errorf("%q: got %q", content, got)
		}
	}
}

func TestDamagedUTF16IsMarked(t *testing.T) {
	for _, damage := range []string{"\n", "\xd8\x00"} {
		if got := text.Decode([]byte(inUTF16("\ufeffa", binary.BigEndian) + damage)); string(got) != "a\ufffd" {
			t.Errorf("%q: got %q", damage, got)
		}
	}
}
