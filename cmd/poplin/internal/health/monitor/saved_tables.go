package monitor

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/fsnotify/fsnotify"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
)

// savedTablesInterval is the time between searches without an event, which a change behind a symbolic link lacks.
const savedTablesInterval = time.Minute

var (
	savedTable   = regexp.MustCompile(`(?m)^\s*(add\s+)?table\s+(ip|ip6|bridge)\s+poplin\s*\{`)
	includedFile = regexp.MustCompile(`(?m)^\s*include\s+"([^"]+)"`)
)

// NFTablesFiles returns the files that nftables.service loads on Debian and on RHEL.
func NFTablesFiles() []string { return []string{"/etc/nftables.conf", "/etc/sysconfig/nftables.conf"} }

// protector is implemented by nft.Target.
type protector interface {
	AllowProtection(isAllowed bool)
	NeedsProtection() bool
}

// SavedTables lets the daemon own its tables, unless the configuration of nftables has a saved copy of them. The kernel
// would refuse that whole file, and the host would lose its own firewall at the next restart of nftables.service.
type SavedTables struct {
	kernel protector
	files  []string
	log    *slog.Logger

	found atomic.Pointer[string] // the file with the copy, or ""
}

// NewSavedTables searches files once, so that the first round knows the result.
func NewSavedTables(kernel protector, files []string, log *slog.Logger) *SavedTables {
	s := &SavedTables{kernel: kernel, files: files, log: log}
	s.search()
	return s
}

// search reads the files and those that they include. It returns the patterns of their names.
func (s *SavedTables) search() (patterns []string) {
	found := ""
	patterns = slices.Clone(s.files)

	for i := 0; i < len(patterns); i++ {
		paths, _ := filepath.Glob(patterns[i]) // nft cannot load a bad pattern or an unreadable file either
		for _, path := range paths {
			text, _ := os.ReadFile(path)
			if savedTable.Match(text) {
				found = path
			}

			for _, match := range includedFile.FindAllSubmatch(text, -1) {
				name := filepath.Clean(string(match[1]))
				if !filepath.IsAbs(name) {
					name = filepath.Join(filepath.Dir(s.files[0]), name) // nft searches /etc
				}
				if !slices.Contains(patterns, name) {
					patterns = append(patterns, name)
				}
			}
		}
	}

	if before := s.found.Swap(&found); before == nil || *before != found {
		s.kernel.AllowProtection(found == "")
	}
	return patterns
}

// Run repeats the search whenever a file changes, until ctx ends. It must be quick: a reload often follows the save at once.
func (s *SavedTables) Run(ctx context.Context) error {
	watcher, err := fsnotify.NewWatcher()
	if err != nil {
		s.log.Warn("cannot watch the configuration of nftables", "error", err)
		watcher = &fsnotify.Watcher{} // its channels never receive
	} else {
		defer watcher.Close()
	}

	patterns := s.files
	for {
		for _, p := range patterns {
			if err == nil {
				_ = watcher.Add(filepath.Dir(p)) // the directory may be missing
			}
		}

		watched := patterns
		if patterns = s.search(); slices.Equal(watched, patterns) && !awaitChange(ctx, watcher, patterns) {
			return nil
		}
	}
}

// awaitChange waits until a file may have changed. It returns false if ctx ends first.
func awaitChange(ctx context.Context, watcher *fsnotify.Watcher, patterns []string) bool {
	timeout := time.After(savedTablesInterval)
	for {
		select {
		case <-ctx.Done():
			return false
		case <-timeout:
			return true
		case <-watcher.Errors: // events were lost
			return true
		case e := <-watcher.Events:
			if slices.ContainsFunc(patterns, func(p string) bool { ok, _ := filepath.Match(p, e.Name); return ok }) {
				return true
			}
		}
	}
}

// Problems reports a saved copy that leaves policies without protection.
func (s *SavedTables) Problems(round.Snapshot) []record.Problem {
	file := *s.found.Load()
	if file == "" || !s.kernel.NeedsProtection() {
		return nil
	}

	return []record.Problem{{
		Code: "tables-saved", Subject: "host",
		What:   fmt.Sprintf("a reload of nftables lifts the network policies for a moment, because %s has a copy of Poplin's tables", file),
		Remedy: fmt.Sprintf("remove the tables named poplin from %s", file),
	}}
}
