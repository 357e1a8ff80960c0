package cli

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
)

// newLogger returns a logger that writes JSON or text. Under the journal, each
// line of text starts with its priority (sd-daemon(3)) and has no time, because
// the journal adds one.
func newLogger(w io.Writer, level, format string) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, fmt.Errorf("--log-level: %q is none of debug, info, warn, error", level)
	}
	o := &slog.HandlerOptions{Level: l}
	switch {
	case format == "json":
		return slog.New(slog.NewJSONHandler(w, o)), nil
	case format == "auto" && os.Getenv("JOURNAL_STREAM") != "":
		o.ReplaceAttr = func(groups []string, a slog.Attr) slog.Attr {
			if len(groups) == 0 && a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}
		return slog.New(slog.NewTextHandler(journalWriter{w}, o)), nil
	case format == "auto" || format == "text":
		return slog.New(slog.NewTextHandler(w, o)), nil
	}
	return nil, fmt.Errorf("--log-format: %q is none of auto, text, json", format)
}

// journalWriter replaces the level at the start of each line by its syslog priority
// (RFC 5424, table 2). A slog.TextHandler writes one line at a time.
type journalWriter struct{ w io.Writer }

var priorities = map[string]string{"level=ERROR": "<3>", "level=WARN": "<4>", "level=INFO": "<6>", "level=DEBUG": "<7>"}

func (j journalWriter) Write(line []byte) (int, error) {
	level, rest, _ := strings.Cut(string(line), " ")
	_, err := io.WriteString(j.w, priorities[level]+rest)
	return len(line), err
}
