package cmdutil

import (
	"fmt"
	"io"
	"log/slog"

	"github.com/poplin-net/poplin/cmd/internal/journal"
)

// NewLogger returns a logger that writes JSON or text. Under the journal, each
// line of text starts with its priority (sd-daemon(3)) and has no time, because
// the journal adds one.
func NewLogger(w io.Writer, level, format string) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, fmt.Errorf("--log-level: %q is none of debug, info, warn, error", level)
	}
	o := &slog.HandlerOptions{Level: l}
	switch {
	case format == "json":
		return slog.New(slog.NewJSONHandler(w, o)), nil
	case format == "auto":
		return slog.New(journal.NewHandler(w, l)), nil
	case format == "text":
		return slog.New(slog.NewTextHandler(w, o)), nil
	}
	return nil, fmt.Errorf("--log-format: %q is none of auto, text, json", format)
}
