package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/wake"
)

// tableFormat is the version of savedTable. Raise it when an older program would misread a file, or miss a restriction.
// Version 1 has no ingress.Closed.
const tableFormat = 2

// The pauses after a table was saved, and after that has failed.
const (
	saveInterval      = time.Second
	saveRetryInterval = 10 * time.Second
)

// place identifies a network namespace. In any other, the addresses of a table may belong to other pods.
type place struct {
	Boot  string `json:"boot,omitempty"`
	Netns uint64 `json:"netns"` // the inode, which the kernel gives to a later namespace again
	// Cookie is unique within a boot. It is 0 before Linux 5.14.
	Cookie uint64 `json:"cookie,omitempty"`
}

// readPlace returns the place of this process.
func readPlace() (place, error) {
	var stat unix.Stat_t
	if err := unix.Stat("/proc/self/ns/net", &stat); err != nil {
		return place{}, fmt.Errorf("network namespace of this process: %w", err)
	}
	p := place{Netns: stat.Ino}

	if boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id"); err == nil {
		p.Boot = strings.TrimSpace(string(boot))
	}
	if socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0); err == nil {
		p.Cookie, _ = unix.GetsockoptUint64(socket, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
		unix.Close(socket)
	}
	return p, nil
}

// savedTable is the content of a tableFile.
type savedTable struct {
	Format int            `json:"format"`
	Place  place          `json:"place"`
	Table  *ingress.Table `json:"table"`
}

func (s *savedTable) Versions() (saved, newest int) { return s.Format, tableFormat }

// tableFile keeps the last table for a process that starts while the daemon is stopped.
type tableFile struct {
	path  string
	place place
	log   *slog.Logger

	pending atomic.Pointer[ingress.Table]
	changed chan struct{}
	failing bool
}

func newTableFile(path string, p place, log *slog.Logger) *tableFile {
	return &tableFile{path: path, place: p, log: log, changed: make(chan struct{}, 1)}
}

// load returns the saved table, or nil if there is none for this place.
func (f *tableFile) load() *ingress.Table {
	var saved savedTable
	isRead, err := jsonfile.Load(f.path, &saved)

	switch _, isUnknown := errors.AsType[jsonfile.VersionError](err); {
	case isUnknown:
		f.log.Warn("the saved table has an unknown format", "file", f.path, "format", saved.Format)
	case err != nil:
		f.log.Warn("cannot read the saved table", "file", f.path, "error", err)
	case !isRead:
	case f.place.Boot == "":
		f.log.Warn("cannot use the saved table: /proc/sys/kernel/random/boot_id is not readable", "file", f.path)
	case saved.Place != f.place:
		f.log.Info("the saved table is of another boot or network namespace", "file", f.path)
	default:
		return saved.Table
	}
	return nil
}

// saveSoon hands a table to run. It does not wait for the disk.
func (f *tableFile) saveSoon(table *ingress.Table) {
	f.pending.Store(table)
	wake.Signal(f.changed)
}

// run saves the latest table until ctx ends, and once more then.
func (f *tableFile) run(ctx context.Context) error {
	defer f.flush()

	for wake.Wait(ctx, f.changed) {
		pause := saveInterval
		if f.flush(); f.failing {
			pause = saveRetryInterval
			wake.Signal(f.changed)
		}
		wake.Wait(ctx, time.After(pause))
	}
	return nil
}

func (f *tableFile) flush() {
	table := f.pending.Load()
	if table == nil {
		return
	}

	err := f.write(table)
	if err == nil {
		f.pending.CompareAndSwap(table, nil)
		f.failing = false
		return
	}

	// The older table may have routes that were removed or restricted since.
	_ = durable.Remove(f.path)
	if !f.failing {
		f.log.Warn("cannot save the table: after a restart, the proxy waits for the daemon", "file", f.path, "error", err)
	}
	f.failing = true
}

func (f *tableFile) write(table *ingress.Table) error {
	return jsonfile.SaveHint(f.path, savedTable{Format: tableFormat, Place: f.place, Table: table})
}
