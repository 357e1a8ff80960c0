package source

import (
	"fmt"
	"testing"
	"time"
)

// TestDebouncer checks the decisions for sequences of scans at given times.
func TestDebouncer(t *testing.T) {
	base := time.Now()
	at := func(ms int) time.Time { return base.Add(time.Duration(ms) * time.Millisecond) }
	version := func(root uint64, ctimeMS int) *scan {
		e := entry{path: "a.yaml", stamp: stamp{ctime: at(ctimeMS).UnixNano()}}
		return &scan{resolved: "/r", rootID: id{ino: root}, entries: []entry{e}, newest: e}
	}
	linked := func(s *scan) *scan { s.linked = true; return s }
	failing := func(err error) *scan { return &scan{err: err} }
	busy := func(s *scan) *scan { s.busy = ".git/index.lock"; return s }
	type step struct {
		at   int
		scan *scan
		want decisionKind
		wait int // ms
	}
	fresh := version(1, 0)
	for name, steps := range map[string][]step{
		"old tree at the start":            {{5000, version(1, 0), readFiles, 0}},
		"young tree at the start":          {{400, version(1, 0), scanAgain, 600}, {1000, version(1, 0), readFiles, 0}},
		"written again":                    {{900, fresh, scanAgain, 100}, {1000, version(1, 950), scanAgain, 950}, {1950, version(1, 950), readFiles, 0}},
		"ctime from the future":            {{0, version(1, 99000), scanAgain, 1000}, {500, version(1, 99000), scanAgain, 500}, {1000, version(1, 99000), readFiles, 0}},
		"link swapped":                     {{5000, linked(version(1, 0)), readFiles, 0}, {5001, linked(version(2, 5000)), readFiles, 0}},
		"link swapped to a busy folder":    {{5000, linked(version(1, 0)), readFiles, 0}, {5001, busy(linked(version(2, 5000))), scanAgain, 100}},
		"folder replaced without link":     {{5000, version(1, 0), readFiles, 0}, {5001, version(2, 5000), scanAgain, 999}},
		"truncated, ctime not updated yet": {{5000, version(1, 0), readFiles, 0}, {9000, version(2, 0), scanAgain, 100}, {9100, version(2, 0), readFiles, 0}},
		"link appears":                     {{0, failing(ErrMissing), reportError, 0}, {1, linked(version(1, 0)), readFiles, 0}},
		"changed during the scan":          {{0, failing(ErrUnstable), scanAgain, 100}},
		"refused at the start":             {{0, failing(ErrRefused), scanAgain, 1000}, {1000, failing(ErrRefused), reportError, 0}},
		"lock held":                        {{5000, busy(version(1, 0)), scanAgain, 100}},
		"empty at the start, then filled":  {{0, failing(ErrEmpty), reportError, 0}, {100, version(1, 90), scanAgain, 990}},
	} {
		t.Run(name, func(t *testing.T) {
			d := debouncer{quiet: time.Second}
			for i, step := range steps {
				v := d.decide(step.scan, at(step.at), true)
				if v.kind != step.want || v.wait != time.Duration(step.wait)*time.Millisecond {
					t.Fatalf("step %d: %v after %v (%s), want %v after %d ms", i, v.kind, v.wait, v.why, step.want, step.wait)
				}
			}
		})
	}
}

func TestDeclaredComplete(t *testing.T) {
	now := time.Now()
	written := func(ago time.Duration, busy string) *scan {
		e := entry{path: "a.yaml", stamp: stamp{ctime: now.Add(-ago).UnixNano()}}
		return &scan{entries: []entry{e}, newest: e, busy: busy}
	}
	for name, c := range map[string]struct {
		scan *scan
		want decisionKind
	}{
		"written before":   {written(20*time.Millisecond, ""), readFiles},
		"written since":    {written(5*time.Millisecond, ""), scanAgain},
		"git holds a lock": {written(20*time.Millisecond, ".git/index.lock"), scanAgain},
		"missing":          {&scan{err: ErrMissing}, scanAgain},
	} {
		d := debouncer{quiet: time.Second, completeAt: now.Add(-10 * time.Millisecond)}
		if got := d.decide(c.scan, now, false); got.kind != c.want {
			t.Errorf("%s: %v (%s), want %v", name, got.kind, got.why, c.want)
		}
	}
}

func TestDeclaredCompleteWithWholeSeconds(t *testing.T) {
	second := time.Unix(1_800_000_000, 0)
	e := entry{path: "a.yaml", stamp: stamp{ctime: second.UnixNano()}}
	d := debouncer{quiet: time.Second, completeAt: second.Add(300 * time.Millisecond)}

	if got := d.decide(&scan{entries: []entry{e}, newest: e}, second.Add(400*time.Millisecond), false); got.kind != scanAgain {
		t.Errorf("decision %v for a file that may be newer than the declaration, want %v", got.kind, scanAgain)
	}
}

func TestMissingIsReportedLater(t *testing.T) {
	d := debouncer{quiet: time.Second}
	now := time.Now()
	gone := &scan{err: fmt.Errorf("%w: /r", ErrMissing)}
	if v := d.decide(gone, now, false); v.kind != scanAgain {
		t.Errorf("%v at once, but a folder is briefly missing while it is replaced", v.kind)
	}
	if v := d.decide(gone, now.Add(time.Second), false); v.kind != reportError {
		t.Errorf("%v after the quiet time", v.kind)
	}
}

// TestSwapWithABusyFolder has a container that keeps creating files which are no documents.
func TestSwapWithABusyFolder(t *testing.T) {
	now := time.Now()
	old := &scan{resolved: "/old", linked: true}
	d := debouncer{quiet: time.Second, seen: old, accepted: old}

	for i, step := range []struct {
		err      error
		document string
		want     decisionKind
	}{
		{ErrUnstable, "", scanAgain},
		{nil, "a.yaml", readFiles},
		{ErrUnstable, "", scanAgain},
		{nil, "a.yaml", readFiles},
		{nil, "b.yaml", scanAgain},
	} {
		now = now.Add(time.Millisecond)
		busy := entry{path: "data", stamp: stamp{ctime: now.UnixNano()}}
		s := &scan{resolved: "/new", linked: true, err: step.err, entries: []entry{busy}, newest: busy}
		s.files = []document{{path: step.document}}

		if got := d.decide(s, now, false); got.kind != step.want {
			t.Errorf("step %d: %+v, want kind %d", i, got, step.want)
		}
	}
}
