package daemon

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"sync"
	"testing"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

func TestReloadSkipsTheQuietPeriod(t *testing.T) {
	dir := t.TempDir()
	cluster := "{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: a}, " +
		"spec: {podCIDRs: [10.1.0.0/16], serviceCIDRs: [10.2.0.0/16]}}"
	if err := os.WriteFile(filepath.Join(dir, "cluster.yaml"), []byte(cluster), 0o644); err != nil {
		t.Fatal(err)
	}

	o := Options{ConfigDir: dir, StateDir: t.TempDir(), SourceQuiet: time.Hour, Log: slog.New(slog.DiscardHandler)}
	d := newDocuments(o, func() {}, func(string) {})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = d.Run(ctx) })

	if err := d.reload(ctx); err != nil || d.Current() == nil {
		t.Fatalf("no revision when the reload has returned %v: %s", err, d.State().Waiting())
	}
	if !wake.Wait(ctx, d.changes) {
		t.Error("the revision was not announced")
	}
}

func TestUnusedMemoryIsReturned(t *testing.T) {
	const size = 256 << 20
	runtime.KeepAlive(make([]byte, size))
	runtime.GC()

	releaseMemory()
	free := []metrics.Sample{{Name: "/memory/classes/heap/free:bytes"}}
	if metrics.Read(free); free[0].Value.Uint64() > size/2 {
		t.Errorf("%d MiB are still kept", free[0].Value.Uint64()>>20)
	}
}
