package remote

import (
	"bytes"
	"io"
	"strings"
	"unicode"
)

// maxMessage limits a line, a request and an answer. It has room for the largest tree of documents in base64.
const maxMessage = 128 << 20

// lineWriter passes on whole lines, each with its newline.
type lineWriter struct {
	write   func(line string) error
	pending []byte
}

func (w *lineWriter) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		w.pending = append(w.pending, part...)
		if part[len(part)-1] != '\n' && len(w.pending) < maxMessage {
			continue
		}

		if err := w.flush(); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (w *lineWriter) flush() error {
	if len(w.pending) == 0 {
		return nil
	}

	line := string(w.pending)
	w.pending = w.pending[:0]
	return w.write(line)
}

// NewPrintable returns a writer that passes on whole lines, without the characters that control a terminal.
func NewPrintable(out io.Writer) io.Writer {
	return &lineWriter{write: func(line string) error { return writePrintable(out, line) }}
}

// writePrintable keeps a host from controlling the user's terminal. The output of poplin passes unchanged.
func writePrintable(w io.Writer, line string) error {
	_, err := io.WriteString(w, strings.Map(func(r rune) rune {
		switch {
		case r == '\n' || r == '\t':
			return r
		case r == '\r': // ssh ends its messages with it
			return -1
		case unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r):
			return unicode.ReplacementChar
		}
		return r
	}, line))
	return err
}
