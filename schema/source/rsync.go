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
// Both can show that a transfer was interrupted: see Incoming and exit.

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
	open   string    // the name below the root of a temporary file that is open, or ""
	// isDoubtful is set for a file that others can read. rsync keeps its temporary files private until they are complete.
	isDoubtful bool
}

// interruption is the text of a sign that has ended.
const interruption = "rsync ended before all files had arrived; push again, or run `poplin reload` to use the directory as it is"

// counts reports whether the tree may still be incomplete. written is the time of the last write to the tree.
//
// A leftover counts until the tree is written again, and a doubtful one at most until it is idle.
// A live transfer may stall for any time, so it counts until the tree is written again and the transfer is idle:
// the receiver of a lost connection stays for hours, and must not block the next push.
func (s sign) counts(now, written time.Time) bool {
	if s.isDoubtful && s.isIdle(now) {
		return false
	}

	isOvertaken := written.Sub(s.active) > overtakeMargin
	return !isOvertaken || (s.alive && !s.isIdle(now))
}

func (s sign) isIdle(now time.Time) bool { return now.Sub(s.active).Abs() >= abandonAfter }

// receiver is an rsync that writes below a folder.
type receiver struct {
	pid    int
	parent int    // the process that ends last, with the result of the transfer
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

	incoming  Incoming
	created   string       // the latest file with a temporary name since the tree was complete, from events
	lastSeen  time.Time    // when a receiver or a new temporary file of rsync was last seen
	exits     map[int]exit // by process ID
	failed    *exit        // until interrupted has checked it
	dismissed time.Time    // earlier leftovers do not count
}

// observe notes the progress of the receivers in the folders of a scan, and the temporary files that are open there.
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

		t.lastSeen = now
		if name, isInTree := relativeTo(s.resolved, r.file); isInTree && r.file != "" {
			t.track(s, name)
		}
	}

	t.active = active
	t.observed = now
	t.watchExits(s, now)

	for file := range temporaryFiles(s, false) {
		t.trackOpen(s, file.open)
	}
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

	for _, e := range t.exits {
		if !isComplete && e.seen.Before(now) {
			return &sign{what: "rsync is ending", active: e.seen}
		}
	}

	if t.interrupted(s) {
		t.firstFile = time.Time{}
		return &sign{what: interruption, ended: true}
	}

	for file := range temporaryFiles(s, !isComplete) {
		if !file.counts(now, written) || t.isDismissed(file, now) {
			continue
		}

		if file.alive {
			t.noteFile(now)
			t.trackOpen(s, file.open)
		} else if file.isIdle(now) {
			return &sign{what: file.what + ", so " + interruption, ended: true}
		}
		return &file
	}

	// A transfer that was slow so far may also be slow to begin its next file.
	pause := min(t.quiet+t.lastFile.Sub(t.firstFile), maxPauses*t.quiet)
	if !isComplete && !t.firstFile.IsZero() && now.Sub(t.lastFile) < pause {
		return &sign{what: "rsync may begin another file", active: t.lastFile}
	}

	t.firstFile = time.Time{}
	t.created = ""
	return nil
}

// isDismissed reports whether a file is a leftover from before dismiss. Its time is in the future if the clock was set back.
func (t *transfers) isDismissed(file sign, now time.Time) bool {
	return !file.alive && !t.dismissed.IsZero() && (file.active.Before(t.dismissed) || file.active.After(now) && file.isIdle(now))
}

func (t *transfers) noteFile(now time.Time) {
	if t.firstFile.IsZero() {
		t.firstFile = now
	}
	t.lastFile = now
}
