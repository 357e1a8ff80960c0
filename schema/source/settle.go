package source

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// debouncer decides whether a scan shows a complete version. It uses neither a clock
// nor files.
type debouncer struct {
	quiet    time.Duration
	seen     *scan     // the previous scan
	seenAt   time.Time // when a scan first equaled seen
	changed  bool      // seen differs from the scan before it
	accepted *scan     // the last scan that was accepted, or whose error was reported
	swap     *scan     // the first whole scan after a link was replaced, while isSwapped holds
	// completeAt is when the operator declared the tree complete, or zero.
	completeAt time.Time
}

// decision is what to do after a scan.
type decision struct {
	kind decisionKind
	wait time.Duration // until the next scan, if kind is scanAgain
	why  string
}

type decisionKind int

const (
	unchanged   decisionKind = iota // same as the accepted scan
	scanAgain                       // a tool may still be writing
	readFiles                       // complete: read the files
	reportError                     // report the scan's error
	published                       // the files were read and published
)

// decide compares a scan with the previous ones. first is whether no version was
// ever accepted. In that case a missing or empty directory is reported at once,
// because there is no version to keep.
func (d *debouncer) decide(s *scan, now time.Time, first bool) decision {
	swapped := d.isSwapped(s)
	if !s.same(d.seen) {
		d.seenAt, d.changed = now, d.seen != nil
	}
	d.seen = s
	switch noDocuments := errors.Is(s.err, ErrMissing) || errors.Is(s.err, ErrEmpty); {
	case s.pushing:
		return decision{scanAgain, d.quiet, pushProblem}
	case s.same(d.accepted):
		return decision{kind: unchanged}
	case first && noDocuments:
		return decision{kind: reportError}
	case errors.Is(s.err, ErrUnstable):
		return decision{scanAgain, d.retryInterval(), s.err.Error()}
	case s.busy != "":
		return decision{scanAgain, d.retryInterval(), "a tool is writing: " + s.busy + " exists"}
	}
	if wait := d.remainingQuiet(s, now); wait > 0 && !swapped && !d.isDeclaredComplete(s) {
		return decision{scanAgain, wait, fmt.Sprintf("still being written: %s", s.newest.path)}
	}
	if s.err != nil {
		return decision{kind: reportError}
	}
	return decision{kind: readFiles}
}

// isSwapped reports whether a replaced link has brought the documents of a scan, and they were not read yet. That holds
// for more than one scan, because a container that keeps creating files in the tree spoils reads and leaves no quiet period.
func (d *debouncer) isSwapped(s *scan) bool {
	switch {
	case d.seen != nil && s.linked && !s.sameRoot(d.seen):
		d.swap = s
	case d.swap == nil || errors.Is(s.err, ErrUnstable):
	case d.accepted != nil && s.sameRoot(d.accepted):
		d.swap = nil
	case errors.Is(d.swap.err, ErrUnstable):
		d.swap = s
	case s.revision != d.swap.revision || !slices.Equal(s.files, d.swap.files):
		d.swap = nil
	}

	if s.busy != "" || s.pushing {
		d.swap = nil
	}
	return d.swap != nil && s.err == nil
}

// isDeclaredComplete reports whether nothing was written since the operator declared the tree complete.
func (d *debouncer) isDeclaredComplete(s *scan) bool {
	written := s.newest.stamp.ctime
	if written%int64(time.Second) == 0 { // some file systems round down to seconds
		written += int64(time.Second)
	}

	return !d.completeAt.IsZero() && s.err == nil && written <= d.completeAt.UnixNano()
}

// remainingQuiet returns the rest of the quiet period, based on the newest ctime.
// Ctimes may be wrong (the clock was set back, another host's clock) or absent (a
// missing root). The quiet period is therefore also over if all scans during that
// time were the same.
func (d *debouncer) remainingQuiet(s *scan, now time.Time) time.Duration {
	left := d.quiet - now.Sub(d.seenAt)
	if ctime := s.newest.stamp.ctime; ctime != 0 {
		age := time.Duration(now.UnixNano() - ctime)
		if age >= 0 {
			left = min(left, d.quiet-age)
		}
	}
	if d.changed {
		left = max(left, min(d.quiet, minStableTime)-now.Sub(d.seenAt))
	}
	return left
}

// minStableTime is the minimum time for which a changed tree must look the same,
// independent of its ctimes. A file that is truncated has its new size before its
// new ctime (ext4_setattr, Linux 6.18).
const minStableTime = 100 * time.Millisecond

// retryInterval returns the pause before the next scan if no event will trigger it.
func (d *debouncer) retryInterval() time.Duration { return max(d.quiet/10, 10*time.Millisecond) }
