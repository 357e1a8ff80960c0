package gitsync

import (
	"fmt"
	"testing"
	"time"
)

func TestHintsAreLabels(t *testing.T) {
	for hint, want := range map[string]bool{
		"4f2c9e1": true, "main@4f2c9e1": true, "sha256:0123456789ab": true,
		"": false, "4f2c": false, "v1.2.3": false, "--upload-pack=x": false, "4f2c9e1\n": false, "sha256:": false,
	} {
		if got := new(hintLimiter).admit(hint, time.Now()); got != want {
			t.Errorf("%q is admitted: %v, want %v", hint, got, want)
		}
	}
}

// fetches returns how many fetches a hint each millisecond causes in ten minutes, if none finds anything.
func fetches(label func(n int) string) (count int) {
	var h hintLimiter
	var due time.Time
	for n := range 600_000 {
		now := time.Unix(1e9, int64(n)*1e6)
		if h.admit(label(n), now) && due.IsZero() {
			due = now.Add(h.delay(now))
		}
		if !due.IsZero() && !now.Before(due) {
			count++
			h.charge(now)
			due = time.Time{}
		}
	}
	return count
}

func TestHintsAreLimited(t *testing.T) {
	if got := fetches(func(int) string { return "4f2c9e1" }); got != 10 {
		t.Errorf("a label that never appears causes %d fetches, want one a minute", got)
	}

	want := int(10*time.Minute/hintGap) + hintBurst - 1
	if got := fetches(func(n int) string { return fmt.Sprintf("%07x", n) }); got != want {
		t.Errorf("a flood causes %d fetches, want %d", got, want)
	}
}

func TestHintForAFetchedRevision(t *testing.T) {
	var h hintLimiter
	now := time.Now()
	h.remember("4f2c9e1000000000000000000000000000000000", now)
	h.charge(now)

	if h.admit("4f2c9e1", now) {
		t.Error("a peer on a known revision causes a fetch")
	}
	if !h.admit("0000001", now) || h.delay(now) != 0 {
		t.Error("one fetch in vain delays a real push")
	}
}
