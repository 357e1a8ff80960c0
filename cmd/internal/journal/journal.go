// Package journal formats log lines for systemd's journal.
package journal

import (
	"io"
	"log/slog"
	"os"
	"strings"
)

// NewHandler returns a handler that writes text. Under the journal, each line starts with its priority (sd-daemon(3))
// and has no time, because the journal adds one.
func NewHandler(w io.Writer, level slog.Level) slog.Handler {
	o := &slog.HandlerOptions{Level: level}
	if os.Getenv("JOURNAL_STREAM") == "" {
		return slog.NewTextHandler(w, o)
	}

	o.ReplaceAttr = func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	return slog.NewTextHandler(priorityWriter{w}, o)
}

// priorityWriter replaces the level at the start of each line by its syslog priority
// (RFC 5424, table 2). A slog.TextHandler writes one line at a time.
type priorityWriter struct{ w io.Writer }

var priorities = map[string]string{"level=ERROR": "<3>", "level=WARN": "<4>", "level=INFO": "<6>", "level=DEBUG": "<7>"}

func (p priorityWriter) Write(line []byte) (int, error) {
	level, rest, _ := strings.Cut(string(line), " ")
	_, err := io.WriteString(p.w, priorities[level]+rest)
	return len(line), err
}
