package daemon

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"
)

const (
	// maxCopyShare is the largest share of time spent on saving the documents, even
	// if they change all the time.
	maxCopyShare = 1.0 / 20
	// copyRetryDelay is the extra delay of a copy that was postponed.
	copyRetryDelay = time.Second
	// collectThreshold is the part of the heap's growth to the next collection after
	// which tidy collects garbage.
	collectThreshold = 1.0 / 3
)

// tidy collects garbage and saves a copy of the documents after rounds. With
// 10,000 services the collector keeps two processors busy for 45 ms and the copy
// takes 25 ms, and a change that met one of them took five times as long. The next
// change rarely comes so soon, because the directory has to be quiet first.
func (d *documents) tidy(ctx context.Context) error {
	retry := time.NewTimer(copyRetryDelay)
	defer retry.Stop()
	var nextCopy time.Time // earliest time of the next copy
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.deferredWork:
			collectGarbage()
		case <-retry.C:
		}
		if wait := time.Until(nextCopy); wait > 0 {
			retry.Reset(wait + copyRetryDelay)
			continue
		}
		started := time.Now()
		d.Save()
		took := time.Since(started)
		nextCopy = started.Add(time.Duration(float64(took) / maxCopyShare))
	}
}

// collectGarbage runs the garbage collector if there is much to collect.
func collectGarbage() {
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/goal:bytes"}}
	metrics.Read(heap)
	live, now, goal := float64(heap[0].Value.Uint64()), float64(heap[1].Value.Uint64()), float64(heap[2].Value.Uint64())
	if now-live > collectThreshold*(goal-live) {
		runtime.GC()
	}
}
