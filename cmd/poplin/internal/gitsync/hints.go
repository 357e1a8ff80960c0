package gitsync

import (
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	// hintBurst fetches that find nothing may follow each other at once. After that, hints cause one per hintGap.
	hintBurst = 3
	hintGap   = 5 * time.Second
	// hintMemory is the time for which a label causes no second fetch.
	hintMemory = time.Minute
	maxLabels  = 1024
)

// revisionLabel matches a commit or a digest, in full or abbreviated.
var revisionLabel = text.Pattern(`^(sha256:[0-9a-f]{12,64}|[0-9a-f]{7,64})$`)

// hintLimiter decides which hints cause a fetch, and when. Only fetches that find nothing new count
// against the limit, so real pushes are never delayed by each other.
type hintLimiter struct {
	seen map[string]time.Time // by label
	paid time.Time            // when all fetches that found nothing are forgiven
}

// admit reports whether a hint names a revision that was neither fetched nor asked for lately.
func (h *hintLimiter) admit(hint string, now time.Time) bool {
	hint = hint[strings.LastIndexByte(hint, '@')+1:] // a peer with a plain clone adds its branch
	if !revisionLabel().MatchString(hint) {
		return false
	}
	if at, ok := h.seen[syncstate.Label(hint)]; ok && now.Sub(at) < hintMemory {
		return false
	}

	h.remember(hint, now)
	return true
}

// remember records that hints for a revision need no fetch.
func (h *hintLimiter) remember(id string, now time.Time) {
	if h.seen == nil || len(h.seen) >= maxLabels {
		h.seen = make(map[string]time.Time)
	}
	h.seen[syncstate.Label(id)] = now
}

// delay returns how long the fetch for an admitted hint has to wait.
func (h *hintLimiter) delay(now time.Time) time.Duration {
	return max(0, h.paid.Add(-(hintBurst-1)*hintGap).Sub(now))
}

// charge records a fetch for a hint that has found nothing new.
func (h *hintLimiter) charge(now time.Time) {
	if h.paid.Before(now) {
		h.paid = now
	}
	h.paid = h.paid.Add(hintGap)
}
