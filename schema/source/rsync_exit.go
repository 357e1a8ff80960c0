package source

import (
	"os"
	"time"
)

// maxExitDelay limits the wait for the exit status of a transfer whose receiver has gone.
const maxExitDelay = 2 * time.Second

// exit is the process whose exit status says whether a transfer has reached its end.
// It shows interruptions that no temporary file shows: between two files, or with --inplace, --partial or --temp-dir.
type exit struct {
	process *os.File     // a pidfd
	seen    time.Time    // when its receiver was last seen
	state   IncomingFile // of the root, at that time
	givenUp string       // the temporary file that its receiver has removed as its last act, or ""
}

// watchExits follows the processes of the active receivers, and records the failure of one that has ended.
func (t *transfers) watchExits(s *scan, now time.Time) {
	for r, progressed := range t.active {
		root, err := os.Stat(s.resolved)
		if err != nil {
			continue
		}

		e, isKnown := t.exits[r.parent]
		if !isKnown {
			if e.process, err = openProcess(r.parent); err != nil {
				continue
			}
		}

		if t.exits == nil {
			t.exits = make(map[int]exit)
		}
		if r.file != "" {
			e.givenUp = ""
		}
		e.seen = now
		e.state = IncomingFile{Began: progressed.UnixNano(), Modified: root.ModTime().UnixNano()}
		t.exits[r.parent] = e
	}

	for pid, e := range t.exits {
		isRunning, isInterrupted := exitOfRsync(e.process)
		if isRunning && now.Sub(e.seen) < maxExitDelay {
			continue
		}

		if isInterrupted && (t.failed == nil || !e.seen.Before(t.failed.seen)) {
			t.failed = &e
		}
		_ = e.process.Close()
		delete(t.exits, pid)
	}
}

// noteGivenUp records that a temporary file of rsync was removed, and has not become its final file.
func (t *transfers) noteGivenUp(name string) {
	for pid, e := range t.exits {
		e.givenUp = name
		t.exits[pid] = e
	}
	if t.failed != nil {
		t.failed.givenUp = name
	}
}

// isRepeated reports whether a later transfer has brought the file that a failed one has given up.
// The times of the documents do not show that if the later transfer begins within overtakeMargin.
func (e *exit) isRepeated(root *os.Root) bool {
	return e.givenUp != "" && e.state.hasArrived(root, e.givenUp)
}
