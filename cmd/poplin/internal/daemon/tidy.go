package daemon

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/poplin-net/poplin/overlay/probe"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// copyRetryDelay is the extra delay of a copy that was postponed.
	copyRetryDelay = time.Second
	// collectThreshold is the part of the heap's growth to the next collection after
	// which tidy collects garbage.
	collectThreshold = 1.0 / 3

	// releaseDelay is the time without changes after which unused memory is returned to the kernel.
	releaseDelay = 3 * time.Second
	// releaseInterval is how often an idle daemon looks for such memory, which requests may have left.
	releaseInterval = time.Minute
	// minRelease and releaseShare are the unused memory that is worth a collection: in bytes, and as a
	// part of the memory in use.
	minRelease   = 12 << 20
	releaseShare = 1.0 / 8
)

// deferCollection makes the garbage collector run less often until tidy begins its work. Parsing leaves
// ten times more garbage than data, so a small heap would be collected all the time: with 1,000 services
// that was 15 % of the processor time of a start. Memory that is never written to costs nothing.
func (d *documents) deferCollection() { d.ballast = make([]byte, 16<<20) }

// tidy collects garbage and saves a copy of the documents after rounds. With
// 10,000 services the collector keeps two processors busy for 45 ms and the copy
// takes 25 ms, and a change that met one of them took five times as long. The next
// change rarely comes so soon, because the directory has to be quiet first.
func (d *documents) tidy(ctx context.Context) error {
	retry := time.NewTimer(copyRetryDelay)
	defer retry.Stop()
	release := time.NewTimer(releaseInterval)
	defer release.Stop()

	// A single change leaves less garbage than releaseMemory cares for. It is returned once no further change is likely.
	settled := time.AfterFunc(releaseInterval, debug.FreeOSMemory)
	defer settled.Stop()

	var nextCopy time.Time // earliest time of the next copy
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.deferredWork:
			if probe.Allowance() == 0 { // a daemon that lacks processor time spends memory instead
				d.ballast = nil
				collectGarbage()
			}
			release.Reset(releaseDelay)
			settled.Reset(releaseInterval)
		case <-release.C:
			if probe.Allowance() > 0 {
				release.Reset(releaseDelay)
				settled.Reset(releaseInterval)
				continue
			}

			d.ballast = nil
			releaseMemory()
			release.Reset(releaseInterval)
			continue
		case <-retry.C:
		}
		if wait := time.Until(nextCopy); wait > 0 {
			retry.Reset(wait + copyRetryDelay)
			continue
		}
		started := time.Now()
		if d.Save(); d.Unsaved() {
			retry.Reset(saveRetryDelay)
		}
		nextCopy = wake.NextRun(started) // the documents may change all the time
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

// releaseMemory returns unused memory to the kernel if there is much of it. The runtime
// itself keeps as much again as is in use, for the next allocations.
func releaseMemory() {
	heap := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(heap)
	live, objects, free := float64(heap[0].Value.Uint64()), float64(heap[1].Value.Uint64()), float64(heap[2].Value.Uint64())

	if objects-live+free > max(minRelease, releaseShare*live) {
		debug.FreeOSMemory()
	}
}
