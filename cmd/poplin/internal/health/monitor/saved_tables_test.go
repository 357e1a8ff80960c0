package monitor

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
)

type fakeProtector struct{ isAllowed bool }

func (p *fakeProtector) AllowProtection(isAllowed bool) { p.isAllowed = isAllowed }
func (p *fakeProtector) NeedsProtection() bool          { return true }

func TestSavedTables(t *testing.T) {
	const saved = "table ip poplin { # progname poplin\n}\n"

	for _, c := range []struct{ main, included, found string }{
		{main: "flush ruleset\ntable inet filter {\n}\n", included: saved},
		{main: "# " + saved + "table ip poplin-mine {\n}\n"},
		{main: "flush ruleset\n" + saved, found: "main.conf"},
		{main: `include "DIR/*.nft"`, included: saved, found: "more.nft"},
		{main: `include "more.nft"`, included: saved, found: "more.nft"},
		{main: `include "more.nft"`, included: `include "main.conf"`},
	} {
		dir := t.TempDir()
		for name, text := range map[string]string{"main.conf": c.main, "more.nft": c.included} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, "DIR", dir)), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		kernel := &fakeProtector{}
		s := NewSavedTables(kernel, []string{filepath.Join(dir, "main.conf"), filepath.Join(dir, "missing")}, slog.New(slog.DiscardHandler))
		problems := s.Problems(round.Snapshot{})

		isReported := len(problems) == 1 && strings.Contains(problems[0].What, c.found)
		if isSaved := c.found != ""; kernel.isAllowed == isSaved || isReported != isSaved {
			t.Errorf("%+v: protection is allowed: %t; problems: %v", c, kernel.isAllowed, problems)
		}
	}
}
