package source

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// rsync takes no lock, and a tree looks complete between two of its files. There are two signs of a transfer:
//
//   - The processes that receive it. They show the whole transfer, whatever its flags. They are not visible from another
//     PID namespace or another client of a network file system, and do not count if they work in a parent of the root.
//   - Its temporary files. They show only the time in which a file arrives, and they remain if rsync is killed.
//
// Together they show that a transfer was interrupted: see incoming.

// abandonAfter is how long a transfer must make no progress before it counts as abandoned.
const abandonAfter = time.Minute

// overtakeMargin is how much later than a transfer's last progress a write must be to belong to another writer.
const overtakeMargin = time.Second

// maxPauses limits the wait for the next temporary file of a slow transfer, in quiet periods.
const maxPauses = 5

// sign is a process or a file of a transfer.
type sign struct {
	what   string    // for messages
	active time.Time // its last progress
	alive  bool      // a process is known to be behind it
	ended  bool      // the transfer was interrupted, so waiting does not help
}

// counts reports whether the tree may still be incomplete. written is the time of the last write to the tree.
//
// A leftover counts until it is old or the tree is written again. A live transfer may stall for any time, so it needs both:
// the receiver of a lost connection stays for hours, and must not block the next push.
func (s sign) counts(now, written time.Time) bool {
	isIdle := now.Sub(s.active).Abs() >= abandonAfter
	isOvertaken := written.Sub(s.active) > overtakeMargin

	if s.alive {
		return !isIdle || !isOvertaken
	}
	return !isIdle && !isOvertaken
}

// receiver is an rsync that writes below a folder.
type receiver struct {
	pid    int
	folder string // its real path
	file   string // the real path of the temporary file that it has open, or ""
	// progress changes whenever it reads or writes.
	progress string
}

// transfers finds out whether rsync is writing a tree.
type transfers struct {
	quiet     time.Duration
	receivers func() []receiver

	active   map[receiver]time.Time // when each was first seen with its present progress
	observed time.Time              // when active was updated
	// firstFile and lastFile are when temporary files were seen, if they are all that shows the present transfer.
	firstFile, lastFile time.Time

	incoming  map[string]*incoming // by name
	dismissed time.Time            // earlier leftovers do not count
}

// observe notes the progress of the receivers in the folders of a scan.
func (t *transfers) observe(s *scan, now time.Time) {
	active := make(map[receiver]time.Time)
	for _, r := range t.receivers() {
		_, isInTree := relativeTo(s.resolved, r.folder)
		if _, isRead := s.folders[r.folder]; !isInTree || !isRead {
			continue
		}

		active[r] = now
		if since, ok := t.active[r]; ok {
			active[r] = since
		}
	}

	t.active = active
	t.observed = now
	t.trackIncoming(s)
}

// running returns a sign that the tree of a scan is in the middle of a transfer, or nil.
// With isComplete, a tool or the operator has said that the tree is complete, so only clear signs count.
func (t *transfers) running(s *scan, now time.Time, isComplete bool) *sign {
	written := time.Unix(0, s.newest.stamp.ctime)

	t.observe(s, now)
	for _, r := range slices.SortedFunc(maps.Keys(t.active), func(a, b receiver) int { return a.pid - b.pid }) {
		what := fmt.Sprintf("rsync runs as process %d; if it hangs, push again, and then end it", r.pid)
		process := sign{what: what, active: t.active[r], alive: true}
		if process.counts(now, written) {
			t.firstFile = time.Time{}
			return &process
		}
	}

	if found := t.interrupted(); found != nil {
		t.firstFile = time.Time{}
		return found
	}

	for file := range temporaryFiles(s, !isComplete) {
		if !file.counts(now, written) || (!file.alive && file.active.Before(t.dismissed)) {
			continue
		}

		if file.alive {
			t.noteFile(now)
		}
		return &file
	}

	// A transfer that was slow so far may also be slow to begin its next file.
	pause := min(t.quiet+t.lastFile.Sub(t.firstFile), maxPauses*t.quiet)
	if !isComplete && !t.firstFile.IsZero() && now.Sub(t.lastFile) < pause {
		return &sign{what: "rsync may begin another file", active: t.lastFile}
	}

	t.firstFile = time.Time{}
	return nil
}

func (t *transfers) noteFile(now time.Time) {
	if t.firstFile.IsZero() {
		t.firstFile = now
	}
	t.lastFile = now
}
