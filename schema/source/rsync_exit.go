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
		t.exits[r.parent] = exit{e.process, now, IncomingFile{Began: progressed.UnixNano(), Modified: root.ModTime().UnixNano()}}
	}

	for pid, e := range t.exits {
		isRunning, isInterrupted := exitOfRsync(e.process)
		if isRunning && now.Sub(e.seen) < maxExitDelay {
			continue
		}

		if isInterrupted {
			t.failed = &e.state
		}
		_ = e.process.Close()
		delete(t.exits, pid)
	}
}
